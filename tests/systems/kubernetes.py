"""docs/other-schedulers.md, Kubernetes: there is no cluster here, but pods start and end as in one.

https://kubernetes.io/docs/concepts/workloads/pods/pod-termination/: the first process of a container gets TERM.
https://kubernetes.io/docs/concepts/workloads/controllers/job/: up to backoffLimit other pods follow one that fails.
"""

import os
import re
import signal

from cases import Recipe
from host import Host, blocks


class CronJob(Recipe):
    tries = 1 + int(re.search(r"backoffLimit: (\d+)", blocks("docs/other-schedulers.md", "Kubernetes")[0])[1])

    def __init__(self) -> None:
        self.host = Host("server")
        self.host.install_job("/srv/backup.sh")
        command = re.search(r"command: \[(.*)\]", blocks("docs/other-schedulers.md", "Kubernetes")[0])[1]
        self.command = [word.strip('"') for word in command.split(", ")]
        # The pods of each run
        self.pods: list[list[Host]] = []
        self.deleted: set[str] = set()

    def start(self) -> str:
        self.pods.append([])
        self.start_pod(self.pods[-1])
        return str(len(self.pods) - 1)

    def start_pod(self, pods: list[Host]) -> None:
        pods.append(Host(f"pod-{len(pods)}", "env", "PATH=/srv:/usr/bin:/bin", *self.command))

    def state(self, run: str) -> str:
        pods = self.pods[int(run)]
        code = pods[-1].process.poll()
        if code and len(pods) < self.tries and run not in self.deleted:
            self.start_pod(pods)
            return "running"
        return "running" if code is None else "failed" if code else "done"

    def cancel(self, run: str) -> None:
        self.deleted.add(run)
        os.kill(int(self.pods[int(run)][-1].pid), signal.SIGTERM)

    def start_with_retry(self) -> str:
        return self.start()

    def crash(self, run: str) -> str:
        self.pods[int(run)][-1].crash()
        return run
