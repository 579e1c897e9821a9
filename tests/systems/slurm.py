"""docs/other-schedulers.md, Slurm: a controller, and two nodes on one host."""

import re

from cases import Recipe
from host import Host, blocks, wait_for

CONFIG = """
ClusterName=test
SlurmctldHost=web1(127.0.0.1)
SlurmUser=root
StateSaveLocation=/var/lib/slurm
SlurmdSpoolDir=/var/lib/slurm/%n
SlurmdPidFile=/run/%n.pid
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
JobAcctGatherType=jobacct_gather/none
MpiDefault=none
ReturnToService=2
SchedulerParameters=batch_sched_delay=0
CommunicationParameters=NoCtldInAddrAny,NoInAddrAny
SlurmdParameters=config_overrides
NodeName=n[1-2] NodeHostname=web1 NodeAddr=127.0.0.1 Port=[7001-7002] CPUs=8
PartitionName=all Nodes=ALL Default=YES
"""


class Slurm(Recipe):
    lock = "train"
    ok_if_done = False

    def __init__(self) -> None:
        self.host = Host("web1")
        self.host.write("/etc/slurm/slurm.conf", CONFIG)
        self.host.write("/srv/train.sbatch", blocks("docs/other-schedulers.md", "Slurm")[0])
        self.host.install_job("/srv/train.sh")
        self.host.run("sh", "-ec", "mkdir -p /run/munge /var/lib/slurm/n1 /var/lib/slurm/n2; chown munge /run/munge")
        self.host.run("setpriv", "--reuid=munge", "--regid=munge", "--clear-groups", "munged")
        self.host.run("slurmctld")
        for node in ["n1", "n2"]:
            self.host.run("slurmd", "-N", node)
        wait_for("the nodes", lambda: re.search(r" 2 +idle", self.host.run("sinfo", check=False)))

    def start(self, *options: str) -> str:
        return self.host.run("sbatch", "--parsable", "--chdir=/srv", *options, "/srv/train.sbatch").strip()

    def state(self, run: str) -> str:
        state = re.search(r"JobState=(\w+)", self.host.run("scontrol", "show", "job", run))[1]
        return {"COMPLETED": "done", "RUNNING": "", "PENDING": "", "COMPLETING": ""}.get(state, "failed")

    def cancel(self, run: str) -> None:
        self.host.run("scancel", run)

    def start_with_limit(self) -> str:
        return self.start("--time=1")

    def kill_agent(self, run: str) -> str:
        for node in ["n1", "n2"]:
            self.host.run("sh", "-c", f"kill -9 $(cat /run/{node}.pid) && slurmd -N {node}")
        return run
