"""docs/ci.md, GitHub Actions: act runs workflows on this host."""

import os
import re
import signal
import subprocess

import pipelines
from cases import journal
from host import PROGRAMS, ROOT, blocks, child, kill, wait_for

COMMIT = "git init -q && git add --all && git -c user.name=a -c user.email=a@example.com commit -qm a"
TAG = re.findall(r"OWNER/tasklock@(\S+)", blocks("docs/ci.md", "GitHub Actions")[0])[0]
RELEASE_PORT = "8000"
# Publishes the host's tasklock as the release $1, and copies the action from the repository $0.
PUBLISH = """
mkdir -p /srv/action/packaging
cp "$0/action.yml" /srv/action
cp "$0/packaging/install-on-runner" /srv/action/packaging
release=/srv/github/OWNER/tasklock/releases/download/$1
name=tasklock-${1#v}-$(uname -m)-linux
mkdir -p "$release/$name"
cd "$release"
strip -o "$name/tasklock" /usr/bin/tasklock
tar -czf "$name.tar.gz" "$name"
sha256sum "$name.tar.gz" >"SHA256SUMS-$(uname -m)"
"""
SETTINGS = [
    f"--local-repository=OWNER/tasklock@{TAG}=/srv/action",
    f"--env=GITHUB_SERVER_URL=http://127.0.0.1:{RELEASE_PORT}",
    "--container-daemon-socket=-",
    "--no-cache-server",
    "--platform=ubuntu-latest=-self-hosted",
    "--secret=TASKLOCK_URL=redis://redis.example.com",
]


class Deployment(pipelines.Deployment):
    heading = "GitHub Actions"

    def __init__(self) -> None:
        super().__init__()
        self.runs = []

        # This hides the host's tasklock from workflows, so they only succeed if the action installs it.
        self.host.write("/srv/shadow/tasklock", "#!/bin/sh\nexit 127\n", 0o755)

        self.host.run("sh", "-ec", PUBLISH, str(ROOT), TAG)
        server = ["python3", "-m", "http.server", "--bind=127.0.0.1", "--directory=/srv/github", RELEASE_PORT]
        self.host.start(*server, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait_for("the release", lambda: self.host.run("curl", "-s", f"127.0.0.1:{RELEASE_PORT}", check=False))

    def start(self, pipeline: str = "1") -> str:
        """Start a workflow, or start it again."""
        return self.start_workflow(pipeline, blocks("docs/ci.md", self.heading)[0])

    def start_workflow(self, pipeline: str, workflow: str) -> str:
        self.host.write("/srv/shop/.github/workflows/release.yml", f"on: push\n{workflow}")
        self.host.run("sh", "-ec", f"cd /srv/shop && {COMMIT}", check=False)
        program = str(PROGRAMS / "conda/bin/act")
        command = [
            "env",
            "--chdir=/srv/shop",
            "HOME=/srv/home",
            "PATH=/srv/shadow:/usr/bin:/bin",
            "ACT_DISABLE_VERSION_CHECK=1",
            program,
            "push",
            *SETTINGS,
            f"--env=GITHUB_RUN_ID={pipeline}",
            f"--env=GITHUB_RUN_NUMBER={pipeline}",
            "--env=GITHUB_RUN_ATTEMPT=1",
        ]
        with open(f"/srv/output-{len(self.runs)}", "w") as output:
            self.runs.append(self.host.start(*command, stdout=output, stderr=output))
        return str(len(self.runs) - 1)

    def state(self, run: str) -> str:
        code = self.runs[int(run)].poll()
        return "running" if code is None else "failed" if code else "done"

    def cancel(self, run: str) -> None:
        os.kill(int(child(self.runs[int(run)])), signal.SIGINT)

    def kill_agent(self, run: str) -> str:
        """Return the next run: this one has lost its terminal, and ends."""
        kill(self.runs[int(run)])
        return self.start()


class Steps(Deployment):
    heading = "Several steps"
    lock = "production"
    cases = pipelines.CASES

    def start(
        self, pipeline: str, pause: str = "0", keep: str = "10m", verify: str = "./verify.sh", gate: str = ""
    ) -> str:
        """Start a workflow whose second step comes late, or which stops before the step `gate`."""
        workflow = blocks("docs/ci.md", self.heading)[0]
        workflow = workflow.replace("-- ./migrate.sh", f"--keep {keep} -- ./migrate.sh").replace("./verify.sh", verify)
        workflow = re.sub("(exec .* ./deploy.sh)", rf"sleep {pause}; \1", workflow)
        if gate:
            workflow = re.sub(f"(exec .* ./{gate}.sh)", rf"{pipelines.WAIT_AT_GATE}; \1", workflow)
        return self.start_workflow(pipeline, workflow)

    def lock_id(self, pipeline: str) -> str:
        return next(work.pipeline_id for work in journal() if work.step == f"{pipeline} migrate")

    def start_matrix(self, pipeline: str) -> str:
        matrix = "    strategy: {matrix: {region: [eu, us]}}\n    runs-on:"
        return self.start_workflow(pipeline, blocks("docs/ci.md", self.heading)[0].replace("    runs-on:", matrix))

    def kill_runner(self, run: str) -> None:
        kill(self.runs[int(run)])
