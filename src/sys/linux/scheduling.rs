//! The settings that renice(1), ionice(1), chrt(1), taskset(1) and prlimit(1) change in a running
//! process, and that its children inherit.

use std::{mem, ptr};

use nix::libc::{self, c_int, c_long, cpu_set_t, sched_param};
use rustix::process::{
    Resource, Rlimit, getpriority_process, getrlimit, prlimit, setpriority_process,
};

use crate::sys::Pid;

/// Tells ioprio_get(2) and ioprio_set(2) that their second argument is a process ID.
const IOPRIO_WHO_PROCESS: c_int = 1;

const RESOURCES: [Resource; 15] = [
    Resource::As,
    Resource::Core,
    Resource::Cpu,
    Resource::Data,
    Resource::Fsize,
    Resource::Locks,
    Resource::Memlock,
    Resource::Msgqueue,
    Resource::Nice,
    Resource::Nofile,
    Resource::Nproc,
    Resource::Rtprio,
    Resource::Rttime,
    Resource::Sigpending,
    Resource::Stack,
];

/// The scheduling settings and resource limits of the calling thread at one moment.
pub struct Scheduling {
    niceness: Option<i32>,
    io_priority: c_long,
    policy: c_int,
    parameters: sched_param,
    cpus: cpu_set_t,
    limits: [Rlimit; RESOURCES.len()],
}

impl Scheduling {
    pub fn current() -> Scheduling {
        // SAFETY: both structs are plain data for which all zeros are valid, and each call writes
        // only to the struct that it is given. A call that fails leaves its struct unchanged.
        unsafe {
            let mut parameters: sched_param = mem::zeroed();
            libc::sched_getparam(0, &raw mut parameters);
            let mut cpus: cpu_set_t = mem::zeroed();
            libc::sched_getaffinity(0, size_of::<cpu_set_t>(), &raw mut cpus);

            Scheduling {
                niceness: getpriority_process(None).ok(),
                io_priority: libc::syscall(libc::SYS_ioprio_get, IOPRIO_WHO_PROCESS, 0),
                policy: libc::sched_getscheduler(0),
                parameters,
                cpus,
                limits: RESOURCES.map(getrlimit),
            }
        }
    }

    /// Gives `pid` every setting that has changed in this thread since `self` was recorded. Errors
    /// are ignored, because raising a priority or a limit takes a privilege that we may not have.
    pub fn pass_changes_to(&self, pid: Pid) {
        let now = Scheduling::current();
        let target = rustix::process::Pid::from_raw(pid.raw());

        for (index, resource) in RESOURCES.into_iter().enumerate() {
            if now.limits[index] != self.limits[index] {
                let _ = prlimit(target, resource, now.limits[index]);
            }
        }
        if now.niceness != self.niceness
            && let Some(niceness) = now.niceness
        {
            let _ = setpriority_process(target, niceness);
        }

        let has_new_policy = now.policy != self.policy
            || now.parameters.sched_priority != self.parameters.sched_priority;
        let pid = pid.raw();
        // SAFETY: the calls only read the structs, which `current` has initialized.
        unsafe {
            if has_new_policy {
                libc::sched_setscheduler(pid, now.policy, ptr::from_ref(&now.parameters));
            }
            if now.io_priority != self.io_priority {
                libc::syscall(
                    libc::SYS_ioprio_set,
                    IOPRIO_WHO_PROCESS,
                    pid,
                    now.io_priority,
                );
            }
            if !libc::CPU_EQUAL(&now.cpus, &self.cpus) {
                libc::sched_setaffinity(pid, size_of::<cpu_set_t>(), ptr::from_ref(&now.cpus));
            }
        }
    }
}
