"""What happens to a job on each system, and what has to come of it.

Each job writes to a journal what it does. It shows whether two of them overlapped, and how often the work was done.
"""

import itertools
import pathlib
import time
from collections.abc import Callable

from host import Host, wait_for

JOURNAL = pathlib.Path("/srv/journal")
PLAN = pathlib.Path("/srv/plan")


class Recipe:
    """A recipe on its system. CASES names its other methods, if the system has such a thing."""

    host: Host
    lock = "backup"
    # How often a job starts that always fails
    tries = 1
    # How often two runs that start at once do the work
    by_two = 1
    # How often a run does the work that loses its agent
    by_lost_agent = 1
    # Whether a run counts as done if another one has done its work
    ok_if_done = True
    # Whether the system lets a job clean up that it ends
    cleans_up = True

    def start(self) -> str:
        """Start a run, and return its name."""
        raise NotImplementedError

    def state(self, run: str) -> str:
        """Return what the system shows: "done", "failed", or something else until the run has ended."""
        raise NotImplementedError


class Work:
    """What one job has written to the journal."""

    def __init__(self, lines: list[list[str]]) -> None:
        self.begin, self.end = float(lines[0][0]), float(lines[-1][0])
        self.pid, self.name = lines[0][2:4]
        self.notes = list(dict.fromkeys(line[4] for line in lines))
        # GitHub's pipeline ID has the form RUN-RANDOM.
        self.pipeline_id = lines[0][5]
        # Such as "7 deploy"
        self.step = f"{self.pipeline_id.partition('-')[0]} {self.name.removesuffix('.sh')}"

    def __str__(self) -> str:
        return f"{self.begin} to {self.end}: {self.name} {self.pid}: {', '.join(self.notes)}"


def journal() -> list[Work]:
    lines = [line.split() for line in JOURNAL.read_text().splitlines()]
    return [Work([line for line in lines if line[1] == job]) for job in dict.fromkeys(line[1] for line in lines)]


class NextJob:
    """Another job with the same lock."""

    def __init__(self, recipe: Recipe) -> None:
        self.begin = time.clock_gettime(time.CLOCK_BOOTTIME)
        command = ["tasklock", "-q", "--name", recipe.lock, "--wait", "2m", "--", "/srv/next"]
        self.process = recipe.host.start(*command)

    def wait(self) -> list[Work]:
        """Return what the others did if no jobs have overlapped, and if the lock was free in time."""
        self.process.wait(120)
        works = journal()
        for earlier, later in itertools.pairwise(works):
            assert earlier.end <= later.begin, "two jobs overlapped"
            if later.name == "next":
                assert later.begin < max(earlier.end, self.begin) + 5, "the lock was not free in time"
        return [work for work in works if work.name != "next"]


def check(recipe: Recipe, *runs: str, done: int, next_job: NextJob | None = None) -> list[Work]:
    """Wait for the end of these runs and for the next job. Return the work if all is as it should be."""
    wait_for("the end of the runs", lambda: {recipe.state(run) for run in runs} <= {"done", "failed"}, 180)
    end = time.clock_gettime(time.CLOCK_BOOTTIME)
    works = (next_job or NextJob(recipe)).wait()
    assert all(work.end <= end for work in works), "the system showed an end before the work had ended"
    states = [recipe.state(run) for run in runs]
    assert sum("done" in work.notes for work in works) == done, "the work was lost, or done twice"
    shown = len(runs) if done and recipe.ok_if_done else min(done, len(runs))
    assert states.count("done") == shown, f"the system shows {states}"
    return works


def wait_for_waiter(recipe: Recipe) -> None:
    status = ["tasklock", "status", "--json", recipe.lock]
    wait_for("a run that waits", lambda: '"waiting":1' in recipe.host.run(*status, check=False))


def start_long(start: Callable[[], str], plan: str = "hang") -> str:
    """Start a run, and wait until it works."""
    PLAN.write_text(f"{plan}\n")
    run = start()
    wait_for("the work", lambda: "working" in JOURNAL.read_text(), 60)
    return run


def succeeds(recipe: Recipe) -> None:
    check(recipe, recipe.start(), done=1)


def fails(recipe: Recipe) -> None:
    PLAN.write_text("fail\n" * 99)
    works = check(recipe, recipe.start(), done=0)
    assert len(works) == recipe.tries, f"it was started {len(works)} times"


def is_cancelled(recipe: Recipe) -> None:
    run = start_long(recipe.start)
    next_job = NextJob(recipe)
    wait_for_waiter(recipe)
    recipe.cancel(run)
    works = check(recipe, run, done=0, next_job=next_job)
    assert "cleaned" in works[-1].notes or not recipe.cleans_up, "the clean-up was cut off"


def reaches_its_time_limit(recipe: Recipe) -> None:
    run = start_long(recipe.start_with_limit)
    works = check(recipe, run, done=0, next_job=NextJob(recipe))
    assert "cleaned" in works[-1].notes or not recipe.cleans_up, "the clean-up was cut off"


def loses_its_agent(recipe: Recipe) -> None:
    run = start_long(recipe.start, "slow")
    check(recipe, recipe.kill_agent(run), done=recipe.by_lost_agent)


def loses_its_host(recipe: Recipe) -> None:
    run = start_long(recipe.start)
    check(recipe, recipe.crash(run), done=1)


def starts_again_after_a_failure(recipe: Recipe) -> None:
    PLAN.write_text("fail\n")
    works = check(recipe, recipe.start_with_retry(), done=1)
    assert len(works) == 2, f"it was started {len(works)} times"


def starts_twice_at_once(recipe: Recipe) -> None:
    check(recipe, start_long(recipe.start, "slow"), recipe.start(), done=recipe.by_two)


# Each case, and the method that a recipe needs for it
CASES = {
    succeeds: "start",
    fails: "start",
    is_cancelled: "cancel",
    reaches_its_time_limit: "start_with_limit",
    loses_its_agent: "kill_agent",
    starts_again_after_a_failure: "start_with_retry",
    starts_twice_at_once: "start",
    loses_its_host: "crash",
}
