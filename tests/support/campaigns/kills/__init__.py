"""Kills peers at any instant, while clients make lasting changes through each interface.

Each change that was acknowledged without a mark must survive the kill of any one peer, which
returns with its disk if it has one. All settings are the defaults.
The same holds for power cuts, which also undo what a slow disk has not synced.

writers  one function for each way to make a change, and what counts as its acknowledgement
runs     the mesh, the kills, and the judge
"""
