"""docs/scripts.md, Ansible: a task for two hosts."""

import pathlib
import textwrap

from cases import JOURNAL, Recipe
from host import PROGRAMS, Host, blocks, kill

PLAY = """
- hosts: all
  gather_facts: false
  vars: {release: "1.4"}
  tasks:
"""
INVENTORY = """
[all]
web1
web2
[all:vars]
ansible_connection=local
ansible_python_interpreter=/usr/bin/python3
"""


class Ansible(Recipe):
    lock = "migrate"
    tries = 2

    def __init__(self) -> None:
        self.host = Host("server")
        self.host.install_job("/usr/local/bin/migrate.sh")
        self.host.write("/etc/ansible/hosts", INVENTORY)
        self.runs = []

    def start(self, *settings: str) -> str:
        task = blocks("docs/scripts.md", "Ansible")[0] + "".join(f"  {setting}\n" for setting in settings)
        self.host.write("/srv/play.yml", PLAY + textwrap.indent(task, "    "))
        play = [str(PROGRAMS / "python/bin/ansible-playbook"), "/srv/play.yml"]
        with open(f"/srv/output-{len(self.runs)}", "w") as output:
            self.runs.append(self.host.start(*play, stdout=output, stderr=output))
        return str(len(self.runs) - 1)

    def state(self, run: str) -> str:
        if self.runs[int(run)].poll() is None:
            return "running"
        changes = pathlib.Path(f"/srv/output-{run}").read_text().count("changed=1")
        migrations = JOURNAL.read_text().count("migrate.sh done")
        return "done" if self.runs[int(run)].returncode == 0 and changes <= migrations else "failed"

    def start_with_retry(self) -> str:
        return self.start("retries: 3", "delay: 1", "until: migration is succeeded")

    def kill_agent(self, run: str) -> str:
        """Return the next run. The migration of this one runs on."""
        kill(self.runs[int(run)])
        return self.start()
