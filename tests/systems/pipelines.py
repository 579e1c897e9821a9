"""Deployments on a CI runner: what happens to pipelines whose steps share a lock, and what has to come of it."""

import pathlib
import re

from cases import JOURNAL, PLAN, NextJob, Recipe, journal, wait_for_waiter
from host import ROOT, Host, blocks, wait_for

SECOND = "2 migrate, 2 deploy, 2 verify"

# A pipeline that is started with a gate stops before that step, as for a slow build or an approval.
CLOSED_GATE = pathlib.Path("/srv/closed-gate")
WAIT_AT_GATE = f"touch {CLOSED_GATE}; while [ -e {CLOSED_GATE} ]; do sleep 0.1; done"


class Deployment(Recipe):
    lock = "deploy"
    by_two = 2
    ok_if_done = False
    # The runner kills a step at once.
    cleans_up = False

    def __init__(self) -> None:
        self.host = Host("runner")
        for name in ["migrate", "deploy", "verify", "rollback"]:
            self.host.install_job(f"/srv/shop/{name}.sh")
        self.host.write("/srv/shop/install-tasklock", "")


def check(recipe: Recipe, expected: str, done: list[str], failed: list[str]) -> None:
    """Wait for the end of these runs. These steps have succeeded in this order, and the next job can start."""
    runs = done + failed
    wait_for("the end of the runs", lambda: {recipe.state(run) for run in runs} <= {"done", "failed"}, 60)
    works = NextJob(recipe).wait()
    steps = ", ".join(work.step for work in works if "done" in work.notes)
    assert steps == expected, f"these steps were done: {steps}"
    states = [recipe.state(run) for run in runs]
    assert states == ["done"] * len(done) + ["failed"] * len(failed), f"the system shows {states}"


def start(recipe: Recipe, pipeline: str, step: str = "migrate", **options: str) -> str:
    """Start a pipeline, and wait until it has begun this step."""
    run = recipe.start(pipeline, **options)
    wait_for(step, lambda: any(work.step == f"{pipeline} {step}" for work in journal()))
    return run


def start_until_gate(recipe: Recipe, pipeline: str, step: str) -> str:
    """Start a pipeline, and wait until it has stopped before this step."""
    CLOSED_GATE.unlink(missing_ok=True)
    run = recipe.start(pipeline, gate=step)
    wait_for("the gate", CLOSED_GATE.exists)
    return run


def end(recipe: Recipe, run: str) -> str:
    wait_for("the end of a run", lambda: recipe.state(run) in ("done", "failed"))
    return run


def free_lock(recipe: Recipe, pipeline: str) -> str:
    """Return the command of the page that ends a reservation."""
    return blocks("docs/ci.md", "Free a reserved lock")[0].replace("PIPELINE_ID", recipe.lock_id(pipeline))


def two_start(recipe: Recipe) -> None:
    runs = [start(recipe, "1"), recipe.start("2")]
    check(recipe, f"1 migrate, 1 deploy, 1 verify, {SECOND}", runs, [])


def the_jobs_of_a_matrix_take_turns(recipe: Recipe) -> None:
    check(recipe, f"{SECOND}, {SECOND}", [recipe.start_matrix("2")], [])


def a_step_fails(recipe: Recipe) -> None:
    PLAN.write_text("ok\nfail\n")
    failed = start(recipe, "1")
    check(recipe, f"1 migrate, {SECOND}", [recipe.start("2")], [failed])


def a_failed_step_rolls_back(recipe: Recipe) -> None:
    rollback = re.search(r"`tasklock … -- (sh .*?)`", (ROOT / "docs/ci.md").read_text())[1]
    PLAN.write_text("ok\nok\nfail\n")
    failed = start(recipe, "1", verify=rollback)
    check(recipe, f"1 migrate, 1 deploy, 1 rollback, {SECOND}", [recipe.start("2")], [failed])


def a_failed_run_starts_again(recipe: Recipe) -> None:
    PLAN.write_text("ok\nfail\n")
    failed = end(recipe, recipe.start("1"))
    check(recipe, "1 migrate, 1 migrate, 1 deploy, 1 verify", [recipe.start("1")], [failed])


def a_failed_run_starts_again_after_a_newer_one(recipe: Recipe) -> None:
    PLAN.write_text("ok\nfail\n")
    failed = end(recipe, recipe.start("1"))
    newer = end(recipe, recipe.start("2"))
    check(recipe, f"1 migrate, {SECOND}", [newer], [failed, recipe.start("1")])


def an_old_run_cannot_start_again(recipe: Recipe) -> None:
    old = end(recipe, recipe.start("1"))
    newer = end(recipe, recipe.start("2"))
    check(recipe, f"1 migrate, 1 deploy, 1 verify, {SECOND}", [old, newer], [recipe.start("1")])


def an_older_pipeline_arrives_late(recipe: Recipe) -> None:
    older = start_until_gate(recipe, "1", "migrate")
    newer = end(recipe, recipe.start("2"))
    CLOSED_GATE.unlink()
    check(recipe, SECOND, [newer], [older])


def an_approval_comes_between_two_steps(recipe: Recipe) -> None:
    approved = start_until_gate(recipe, "1", "deploy")
    newer = recipe.start("2")
    wait_for_waiter(recipe)
    CLOSED_GATE.unlink()
    check(recipe, f"1 migrate, 1 deploy, 1 verify, {SECOND}", [approved, newer], [])


def a_rejected_pipeline_is_approved_after_all(recipe: Recipe) -> None:
    rejected = start_until_gate(recipe, "1", "deploy")
    newer = recipe.start("2")
    wait_for_waiter(recipe)
    recipe.host.run("sh", "-c", free_lock(recipe, "1"))
    end(recipe, newer)
    CLOSED_GATE.unlink()
    check(recipe, f"1 migrate, {SECOND}", [newer], [rejected])


def an_approval_takes_too_long(recipe: Recipe) -> None:
    late = start(recipe, "1", keep="1s", pause="5")
    check(recipe, f"1 migrate, {SECOND}", [recipe.start("2")], [late])


def a_late_approval_finds_no_newer_run(recipe: Recipe) -> None:
    check(recipe, "1 migrate, 1 deploy, 1 verify", [recipe.start("1", keep="1s", pause="3")], [])


def a_step_is_cancelled(recipe: Recipe) -> None:
    PLAN.write_text("ok\nhang\n")
    cancelled = start(recipe, "1", "deploy")
    newer = recipe.start("2")
    wait_for_waiter(recipe)
    recipe.cancel(cancelled)
    check(recipe, f"1 migrate, {SECOND}", [newer], [cancelled])


def a_runner_is_killed(recipe: Recipe) -> None:
    PLAN.write_text("ok\nhang\n")
    killed = start(recipe, "1", "deploy")
    newer = recipe.start("2")
    wait_for_waiter(recipe)
    recipe.kill_runner(killed)
    check(recipe, f"1 migrate, {SECOND}", [newer], [killed, recipe.start("1")])


def a_run_is_cancelled_between_two_steps(recipe: Recipe) -> None:
    cancelled = start(recipe, "1", pause="60")
    wait_for("the end of the step", lambda: "done" in JOURNAL.read_text())
    newer = recipe.start("2")
    wait_for_waiter(recipe)
    assert len(journal()) == 1, "the lock was not reserved"
    recipe.cancel(cancelled)
    end(recipe, cancelled)
    recipe.host.run("sh", "-c", free_lock(recipe, "1"))
    check(recipe, f"1 migrate, {SECOND}", [newer], [cancelled])


def a_failed_job_starts_again(recipe: Recipe) -> None:
    PLAN.write_text("ok\nfail\n")
    failed = end(recipe, recipe.start("1"))
    check(recipe, "1 migrate, 1 deploy, 1 verify", [recipe.start_jobs("1", 1, 2)], [failed])


def a_failed_job_starts_again_after_a_newer_run(recipe: Recipe) -> None:
    PLAN.write_text("ok\nfail\n")
    failed = end(recipe, recipe.start("1"))
    newer = end(recipe, recipe.start("2"))
    check(recipe, f"1 migrate, {SECOND}", [newer], [failed, recipe.start_jobs("1", 1, 2)])


def only_the_rollback_job_rolls_back(recipe: Recipe) -> None:
    runs = [end(recipe, recipe.start(pipeline)) for pipeline in ["1", "2"]]
    rollback_button = end(recipe, recipe.start_jobs("1", 1))
    runs.append(recipe.start_jobs("1", 3))
    check(recipe, f"1 migrate, 1 deploy, 1 verify, {SECOND}, 1 deploy, 1 verify", runs, [rollback_button])


CASES = {
    two_start: "start",
    the_jobs_of_a_matrix_take_turns: "start_matrix",
    a_step_fails: "start",
    a_failed_step_rolls_back: "start",
    a_failed_run_starts_again: "start",
    a_failed_run_starts_again_after_a_newer_one: "start",
    an_old_run_cannot_start_again: "start",
    an_older_pipeline_arrives_late: "start",
    an_approval_comes_between_two_steps: "start",
    a_rejected_pipeline_is_approved_after_all: "start",
    an_approval_takes_too_long: "start",
    a_late_approval_finds_no_newer_run: "start",
    a_step_is_cancelled: "cancel",
    a_runner_is_killed: "kill_runner",
    a_run_is_cancelled_between_two_steps: "cancel",
    a_failed_job_starts_again: "start_jobs",
    a_failed_job_starts_again_after_a_newer_run: "start_jobs",
    only_the_rollback_job_rolls_back: "start_jobs",
}
