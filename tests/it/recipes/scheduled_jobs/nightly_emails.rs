//! A week of three hosts with the nightly crontab, and the mails that cron sends. A person reads
//! them in the morning, so there is one only if they have to do something.

use jiff::Timestamp;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::recipes::cron::commands;
use crate::recipes::{Site, block};
use crate::support::clock::Clock;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Cmd, Finished, Gate, Running, process, wait_until};

const HOSTS: [&str; 3] = ["web1", "web2", "web3"];
const HOUR: i64 = 3600;

/// The next host repairs what this one could not do. Nobody has to get up.
const TRIES_AGAIN: &str = "tasklock: \"backup\" failed: exit 3 after *s; 2 other hosts are waiting, and the next in line will retry\n";

struct Week {
    site: Site,
    clock: Clock,
    /// The backups read a line from it: `exit 3`, or nothing.
    gate: Gate,
    /// The lines of the crontab: the backup, and the check in the morning.
    crontab: Vec<String>,
    /// Since the first midnight, in seconds.
    now: i64,
    /// The real time at the first midnight.
    started: i64,
}

impl Week {
    fn new() -> Week {
        let clock = Clock::new();
        let server = Server::with()
            .config("appendonly", "yes")
            .preload(clock.library())
            .start();
        let site = Site {
            server,
            ..Site::new()
        };
        let gate = site.scratch.gate("gate");
        let here = site.scratch.path().display();
        site.job(
            "backup.sh",
            &format!("cd {here}; echo ran >>log; read end <gate; eval \"$end\""),
        );
        let crontab = commands(&site, &block("docs/scheduled-jobs.md", "Once a night"));
        let started = Timestamp::now().as_second();
        let week = Week {
            site,
            clock,
            gate,
            crontab,
            now: 0,
            started,
        };
        // So long that the test can move the clock by an hour.
        week.configure("2h");
        week
    }

    fn configure(&self, ttl: &str) {
        let url = self.site.server.url();
        for host in HOSTS.into_iter().chain(["adm"]) {
            let values = [
                ("url", &*url),
                ("holder", &format!("root@{host}")),
                ("ttl", ttl),
            ];
            let values = values.into_iter().chain([("store-timeout", "1s")]);
            let lines = values.map(|(key, value)| format!("{key} = \"{value}\"\n"));
            self.site.scratch.write(host, lines.collect::<String>());
        }
    }

    /// Moves the clocks of Redis and of the hosts. Runs refresh their locks in the meantime.
    fn wait_until(&mut self, day: i64, hour: i64) {
        let until = (day * 24 + hour) * HOUR;
        while self.now < until {
            let is_held = !self.lock()["holders"][0].is_null();
            self.now = if is_held {
                until.min(self.now + HOUR)
            } else {
                until
            };
            // Runs of the same minute are listed by name, so a new minute begins at the first midnight.
            self.clock.shift(self.now - self.started % 60);
            if is_held {
                self.refresh();
                wait_until!(self.lock()["holders"][0]["left_ms"].as_i64() > Some(HOUR * 1500));
            }
        }
    }

    /// Lets the holder refresh its lock now: it thinks that it was suspended.
    fn refresh(&self) {
        let pid = self.lock()["holders"][0]["holder"]["pid"].as_i64().unwrap();
        process::send(pid as i32, Signal::SIGCONT);
    }

    fn lock(&self) -> Value {
        let status = "TASKLOCK_STORE_TIMEOUT=30s tasklock status --json backup";
        serde_json::from_str(&self.by_hand(status).stdout).unwrap()
    }

    /// A command as cron runs it on a host. What it prints is the mail.
    fn cron(&self, host: &str, command: &str) -> Running {
        // For a host in this time zone, it is the simulated time of day.
        let clock = self.now - self.started;
        let ahead = (clock + 12 * HOUR).rem_euclid(24 * HOUR) - 12 * HOUR;
        let (sign, ahead) = (if ahead < 0 { '+' } else { '-' }, ahead.abs());
        let zone = format!(
            "SIM{sign}{}:{:02}:{:02}",
            ahead / HOUR,
            ahead / 60 % 60,
            ahead % 60
        );
        Cmd::new("/bin/sh")
            .args(["-c", "exec 2>&1; exec /bin/sh -c \"$0\"", command])
            .env("PATH", "/usr/bin:/bin")
            .env("TZ", zone)
            .env("TASKLOCK_CONFIG", self.site.scratch.file(host))
            .start()
    }

    /// What an administrator types on web1.
    fn by_hand(&self, command: &str) -> Finished {
        let path = self.site.scratch.path().display();
        self.cron("web1", &format!("PATH={path}:$PATH; {command}"))
            .wait()
    }

    /// Starts the backup on these hosts. The first one gets the lock.
    fn start_on<const N: usize>(&self, hosts: [&str; N]) -> [Running; N] {
        let count = self.site.count();
        let mut waiting = 0;
        hosts.map(|host| {
            let run = self.cron(host, &self.crontab[0]);
            wait_until!(self.site.count() > count && self.lock()["waiting"] == waiting);
            waiting += 1;
            run
        })
    }

    fn check_in_the_morning(&mut self, day: i64, mail: &str) {
        self.wait_until(day, 9);
        let check = format!("TASKLOCK_STORE_TIMEOUT=30s {}", self.crontab[1]);
        expect_mail(self.cron("web1", &check), mail);
    }
}

#[track_caller]
fn expect_mail(run: Running, expected: &str) {
    expect_text(&run.wait().stdout, expected);
}

/// `*` stands for a time, a duration, a port or a pid.
#[track_caller]
fn expect_text(mail: &str, expected: &str) {
    let mut rest = mail;
    for (index, part) in expected.split('*').enumerate() {
        let found = if index == 0 {
            rest.starts_with(part).then_some(0)
        } else {
            rest.find(part)
        };
        let Some(at) = found else {
            panic!("the mail is:\n{mail}instead of:\n{expected}")
        };
        rest = &rest[at + part.len()..];
    }
    assert_eq!(rest, "", "the mail is:\n{mail}instead of:\n{expected}");
}

#[test]
fn cron_sends_a_mail_only_if_a_person_has_to_do_something() {
    needs!(LinuxHost);
    let mut week = Week::new();
    let nights = [
        a_good_night,
        a_late_host,
        a_failure_on_one_host,
        a_failure_on_all_hosts,
        ten_minutes_without_redis,
        an_outage_at_the_end,
        a_hang,
        a_forgotten_pause,
        two_killed_runs,
        a_dead_host,
    ];
    for (day, night) in nights.iter().enumerate() {
        week.wait_until(day as i64, 2);
        night(&mut week, day as i64);
    }
}

fn a_good_night(week: &mut Week, day: i64) {
    let runs = week.start_on(HOSTS);
    week.gate.open();
    for run in runs {
        expect_mail(run, "");
    }
    week.check_in_the_morning(day, "");
    assert_eq!(week.site.count(), 1);
}

fn a_late_host(week: &mut Week, day: i64) {
    let [first, second] = week.start_on(["web1", "web2"]);
    week.gate.open();
    expect_mail(first, "");
    expect_mail(second, "");
    week.wait_until(day, 7);
    expect_mail(week.cron("web3", &week.crontab[0]), "");
    week.check_in_the_morning(day, "");
}

fn a_failure_on_one_host(week: &mut Week, day: i64) {
    let [first, second, third] = week.start_on(HOSTS);
    let count = week.site.count();
    week.gate.send("exit 3");
    expect_mail(first, TRIES_AGAIN);
    wait_until!(week.site.count() > count);
    week.gate.open();
    expect_mail(second, "");
    expect_mail(third, "");
    week.check_in_the_morning(day, "");
}

fn a_failure_on_all_hosts(week: &mut Week, day: i64) {
    let [first, second, third] = week.start_on(HOSTS);
    let count = week.site.count();
    week.gate.send("exit 3");
    expect_mail(first, TRIES_AGAIN);
    wait_until!(week.site.count() > count);
    week.gate.send("exit 4");
    expect_mail(
        second,
        "tasklock: \"backup\" failed 2 times, so the waiting runs will not retry it (--once-since): fix the job and run it manually\n\
         tasklock: \"backup\" failed: exit 4 after *s\n",
    );
    // One mail for each failure is enough.
    expect_mail(third, "");
    week.check_in_the_morning(
        day,
        "WARNING: backup: last success: * (1d7h ago), last run: exit 4, skipped (too many failures): \
         root@web* (02:0*)\n",
    );
    // Someone repairs it.
    week.gate.open();
    week.by_hand("tasklock --name backup backup.sh")
        .expect_code(0)
        .expect_exact_stdout("");
    week.check_in_the_morning(day, "");
}

fn ten_minutes_without_redis(week: &mut Week, day: i64) {
    week.site.server.stop();
    let runs = HOSTS.map(|host| week.cron(host, &week.crontab[0]));
    for run in &runs {
        wait_until!(run.stdout().contains("trying again"));
    }
    week.site.server.start_again();
    week.gate.open();
    let outage = "tasklock: waiting for \"backup\": cannot reach redis://127.0.0.1:*: connection \
                  refused; trying again\ntasklock: ";
    for run in runs {
        let mail = run.wait().stdout;
        let end = match mail.contains("skipped") {
            true => "skipped: \"backup\" is done: root@web* did it at 02:* ago)\n",
            false => {
                "the store is reachable again: got \"backup\", starting the command\n\
                 tasklock: \"backup\" succeeded after *s\n"
            }
        };
        expect_text(&mail, &format!("{outage}{end}"));
    }
    week.check_in_the_morning(day, "");
}

fn an_outage_at_the_end(week: &mut Week, day: i64) {
    week.configure("6s");
    let [first, second] = week.start_on(["web1", "web2"]);
    let count = week.site.count();
    week.site.server.stop();
    week.gate.open();
    expect_mail(
        first,
        "tasklock: \"backup\" succeeded, but this could not be recorded: cannot reach \
         redis://127.0.0.1:*: connection refused; another host may run it again\n",
    );
    wait_until!(second.stdout().contains("trying again"));
    week.site.server.start_again();
    wait_until!(week.site.count() > count);
    week.gate.open();
    expect_mail(
        second,
        "tasklock: waiting for \"backup\": cannot reach redis://127.0.0.1:*: connection refused; \
         trying again\n\
         tasklock: the store is reachable again: got \"backup\", starting the command\n\
         tasklock: the last run of \"backup\" left no result (root@web1, 02:0*): it was killed, \
         or its host or Redis went down; running the command again\n\
         tasklock: \"backup\" succeeded after *s\n",
    );
    week.check_in_the_morning(day, "");
}

fn a_hang(week: &mut Week, day: i64) {
    week.configure("2h");
    // In the morning, the other hosts have given up.
    let [first] = week.start_on(["web1"]);
    week.check_in_the_morning(
        day,
        "WARNING: backup: last success: * (1d7h ago), held by root@web1 pid * (*/backup.sh) since \
         02:0* (7h), no longer seen: root@web3 (*)\n",
    );
    let unlock = week.cron("web2", &week.site.adapt("/usr/bin/tasklock unlock backup"));
    expect_mail(
        unlock,
        "tasklock: asked root@web1 pid * (*/backup.sh) to stop; waiting until \"backup\" is released \
         (if this takes longer than a minute, use --force)\nbackup: free\n",
    );
    expect_mail(
        first,
        "tasklock: lost \"backup\" after *s: *@* asked this run to stop; stopping pid * (TERM, KILL \
         in 10s)\n\
         tasklock: \"backup\" failed: lost the lock after *s; no other host is waiting to retry\n",
    );
}

fn a_forgotten_pause(week: &mut Week, day: i64) {
    let pause = "tasklock pause --reason 'kernel upgrade' backup 12h";
    week.by_hand(pause).expect_code(0).expect_silent();
    // They give up in the morning. If they have waited for different times, these are listed one by one.
    let backup = week.crontab[0].replace("--wait 6h", "--wait 1s");
    for host in HOSTS {
        expect_mail(
            week.cron(host, &backup),
            "tasklock: skipped: \"backup\" was not free within *s: paused by *@* until 14:* (*), reason: \
             kernel upgrade; \"tasklock resume backup\" ends the pause\n",
        );
    }
    week.check_in_the_morning(
        day,
        "WARNING: backup: last success: * (2d7h ago), last run: stopped by *@*, paused by *@* until 14:* \
         (*), reason: kernel upgrade, skipped after waiting *s (paused by *@*, reason: kernel upgrade): \
         root@web* (02:0*)\n",
    );
    week.gate.open();
    let repair = "tasklock resume backup >&2; tasklock --name backup backup.sh";
    week.by_hand(repair).expect_code(0);
}

fn two_killed_runs(week: &mut Week, day: i64) {
    week.configure("6s");
    let [first, second, third] = week.start_on(HOSTS);
    let killed = "tasklock: \"backup\" failed: tasklock was killed\n";
    let kill = |run: Running| {
        let pid = week.lock()["holders"][0]["holder"]["pid"].as_i64().unwrap();
        process::send(pid as i32, Signal::SIGKILL);
        let run = run.wait();
        // cron waits until all have closed its pipe.
        wait_until!(run.stdout_now().contains(killed));
        run.stdout_now().replace("Killed\n", "") // from the shell
    };
    let count = week.site.count();
    assert_eq!(kill(first), killed);
    wait_until!(week.site.count() > count && second.stdout().ends_with('\n'));
    let crashed = "tasklock: the last run of \"backup\" left no result (root@web1, 02:0*): it was killed, or \
                   its host or Redis went down; running the command again\n";
    expect_text(&kill(second), &format!("{crashed}{killed}"));
    expect_mail(
        third,
        "tasklock: skipped: \"backup\" failed 2 times, and the last run left no result (see tasklock \
         history backup): fix the job and run it manually\n",
    );
    week.check_in_the_morning(
        day,
        "WARNING: backup: last success: * (1d ago), last run: no result (killed or cut off), skipped \
         (too many failures): root@web3 (02:0*)\n",
    );
    week.gate.open();
    week.by_hand("tasklock --name backup backup.sh")
        .expect_code(0)
        .expect_exact_stdout("");
}

fn a_dead_host(week: &mut Week, day: i64) {
    week.configure("2h");
    let [first, second] = week.start_on(["web1", "web2"]);
    week.gate.open();
    expect_mail(first, "");
    expect_mail(second, "");
    // Someone looks after it on another host, which does not replace the dead one.
    week.gate.open();
    expect_mail(
        week.cron(
            "adm",
            &week.site.adapt("/usr/bin/tasklock --name backup true"),
        ),
        "",
    );
    week.wait_until(day, 9);
    let check = "/usr/bin/tasklock status -q --max-age 12h --min-hosts 3 backup";
    expect_mail(
        week.cron("web1", &week.site.adapt(check)),
        "WARNING: backup: last success: * (7h ago), only 2 of 3 hosts requested the lock in the last 12h, missing: \
         root@web3 (*)\n",
    );
}
