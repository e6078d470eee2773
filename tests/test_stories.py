"""The transcripts in docs/explanation/rules-by-example.md show what peers do today."""

import pytest
from manual import DOCS
from real.needed import sampled
from stories.transcripts import PAGE, read_stories, replay

_STORIES = pytest.mark.parametrize("story", read_stories(), ids=lambda story: story.anchor)


@pytest.mark.long
@_STORIES
@pytest.mark.parametrize("seed", sampled([1, 2, 3], in_ci=[1]))
def test_the_peers_show_what_the_story_says(story, seed):
    """If you changed a rule on purpose, run `make samples`, and correct the story's reason."""
    assert story.transcripts
    for transcript in story.transcripts:
        assert replay(transcript, seed) == transcript


@_STORIES
def test_the_deciding_modules_link_to_their_story(story):
    assert story.files
    for file in story.files:
        assert f"{PAGE.name}#{story.anchor}\n" in (DOCS.parent / file).read_text(), file
