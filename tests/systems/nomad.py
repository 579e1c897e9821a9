"""docs/other-schedulers.md, Nomad: a server, and two clients."""

import json
import pathlib
import re
import urllib.request

from cases import Recipe
from host import PROGRAMS, Host, blocks, kill, wait_for

CONFIG = """
data_dir = "/srv/%(name)s"
bind_addr = "%(address)s"
advertise {
  http = "%(address)s"
  rpc  = "%(address)s"
  serf = "%(address)s"
}
disable_update_check = true
server {
  enabled          = %(is_server)s
  bootstrap_expect = 1
}
client {
  enabled           = %(is_client)s
  network_interface = "lo"
  servers           = ["127.0.0.1"]
  options = {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,cni,bridge,consul,vault"
    "driver.allowlist"     = "exec"
  }
  chroot_env = { %(files)s }
}
"""
JOB = """
job "%s" {
  type = "batch"
  group "group" {
    %s
  }
}
"""
COMMANDS = [f"/bin/{name}" for name in ("sh", "cut", "date", "sed", "seq", "sleep", "grep")]
FILES = ["/usr/bin/tasklock", "/usr/local/bin/backup.sh", "/etc/tasklock", "/etc/hosts", "/srv/journal", "/srv/plan"]


class Agent:
    """A host on which Nomad runs."""

    def __init__(self, name: str, address: str) -> None:
        self.host = Host(name)
        self.host.install_job("/usr/local/bin/backup.sh")
        libraries = re.findall(r"(/\S+) \(0x", self.host.run("ldd", "/usr/bin/tasklock", *COMMANDS))
        files = ", ".join(f'"{file}" = "{file}"' for file in {*COMMANDS, *FILES, *libraries})
        is_server, is_client = ("true", "false") if name == "server" else ("false", "true")
        self.host.write("/etc/nomad.hcl", CONFIG % locals())
        self.start()

    def start(self) -> None:
        program = str(PROGRAMS / "conda/bin/nomad")
        with open(f"/srv/{self.host.name}.log", "a") as log:
            self.process = self.host.start(program, "agent", "-config=/etc/nomad.hcl", stdout=log, stderr=log)


def api(path: str, data: object = None, method: str | None = None) -> dict:
    body = None if data is None else json.dumps(data).encode()
    request = urllib.request.Request(f"http://127.0.0.1:4646/v1/{path}", body, method=method)
    with urllib.request.urlopen(request) as answer:
        return json.load(answer)


class Nomad(Recipe):
    def __init__(self) -> None:
        server = Agent("server", "127.0.0.1")
        wait_for("the server", lambda: "initialized keyring" in pathlib.Path("/srv/server.log").read_text())
        self.clients = [Agent("web1", "127.0.0.2"), Agent("web2", "127.0.0.3")]
        self.host = server.host
        wait_for("the clients", lambda: len([node for node in api("nodes") if node["Status"] == "ready"]) == 2, 60)
        self.runs = 0

    def start(self) -> str:
        task, limits = blocks("docs/other-schedulers.md", "Nomad")
        return self.submit(limits + task)

    def submit(self, group: str) -> str:
        self.runs += 1
        name = f"backup-{self.runs}"
        api("jobs", {"Job": api("jobs/parse", {"JobHCL": JOB % (name, group)})})
        return name

    def state(self, run: str) -> str:
        job = api(f"job/{run}")
        newest = max(api(f"job/{run}/allocations"), key=lambda it: it["CreateIndex"], default={"ClientStatus": "none"})
        if job["Status"] != "dead" or newest["ClientStatus"] not in ("complete", "failed", "lost"):
            return "running"
        return "done" if newest["ClientStatus"] == "complete" and not job["Stop"] else "failed"

    def cancel(self, run: str) -> None:
        api(f"job/{run}", method="DELETE")

    def kill_agent(self, run: str) -> str:
        for client in self.clients:
            kill(client.process)
            client.start()
        return run

    def start_with_retry(self) -> str:
        return self.submit(blocks("docs/other-schedulers.md", "Nomad")[0])

    def crash(self, run: str) -> str:
        """Return the run that is expected to do the work instead."""
        for client in self.clients:
            if "backup.sh" in client.host.run("ps", "-e"):
                client.host.crash()
        return run
