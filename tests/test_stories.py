"""The transcripts in docs/explanation/rules-by-example.md show what peers do today."""

import pytest
from real.needed import sampled
from stories.transcripts import read_stories, replay

_STORIES = pytest.mark.parametrize("story", read_stories(), ids=lambda story: story.anchor)


@pytest.mark.long
@_STORIES
@pytest.mark.parametrize("seed", sampled([1, 2, 3], in_ci=[1]))
def test_the_peers_show_what_the_story_says(story, seed):
    """If you changed a rule on purpose, run `make samples`, and correct the story's reason."""
    assert story.transcripts
    for transcript in story.transcripts:
        assert replay(transcript, seed) == transcript
