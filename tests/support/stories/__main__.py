"""Writes what the peers show today into the transcripts: `make samples`."""

import logging

from stories.transcripts import PAGE, read_stories, replay

logging.disable()
text = PAGE.read_text()
for story in read_stories():
    for transcript in story.transcripts:
        text = text.replace(transcript, replay(transcript))
PAGE.write_text(text)
