"""The signal handling of `gossamer run`; `commands/test_run_stuck.py` has real processes."""

import signal

from trio.testing import wait_all_tasks_blocked

from gossamer.cli.common.watchdog import receive_signals


async def test_a_signal_that_arrives_while_the_peer_leaves_is_not_raised_again():
    raised = []
    before = signal.signal(signal.SIGUSR1, lambda number, _: raised.append(number))
    try:
        with receive_signals(signal.SIGUSR1):
            signal.raise_signal(signal.SIGUSR1)
            await wait_all_tasks_blocked()
        assert raised == []
        signal.raise_signal(signal.SIGUSR1)
        assert raised == [signal.SIGUSR1]
    finally:
        signal.signal(signal.SIGUSR1, before)
