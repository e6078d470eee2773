"""`replay.html`: one file that plays a simulation in a browser.

document  inlines scripts, styles and data
_data     turns a report and its events into the page's data
page/     the scripts and styles; `../dashboard/` in their imports is the dashboard's `pages/`
"""
