//! The exact emails that cron sends for the nightly backup on three hosts, over ten nights with different
//! mishaps. The nights form one test, because each morning's check refers to the nights before it.

use jiff::Timestamp;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::recipes::shell::{adapt, log_lines, path_with_stubs, stub};
use crate::support::clock::Clock;
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::{Cmd, Finished, Gate, Host, Running, process, wait_until};

const HOSTS: [&str; 3] = ["web1", "web2", "web3"];
const HOUR: i64 = 3600;

/// The email about a first failure, which another host may still make up for.
const TRIES_AGAIN: &str = "tasklock: \"backup\" failed: exit 3 after *s; 2 other hosts are waiting, and the next in line will retry\n";

/// Hosts with the nightly crontab, which share a Redis server and a simulated clock.
struct Fleet {
    host: Host,
    clock: Clock,
    /// A running backup waits here. It succeeds when the gate is opened, or runs a line such as `exit 3`.
    gate: Gate,
    backup_entry: String,
    check_entry: String,
    /// The simulated time, in seconds since the first midnight.
    now: i64,
    /// The real time at the first midnight.
    started: i64,
}

impl Fleet {
    fn new() -> Fleet {
        let clock = Clock::new();
        let server = Server::with()
            .config("appendonly", "yes")
            .preload(clock.library())
            .start();
        let host = Host::with_server(server);
        let gate = host.work.gate("gate");
        let here = host.work.path().display();
        stub(
            &host,
            "backup.sh",
            &format!("cd {here}; echo ran >>log; read end <gate; eval \"$end\""),
        );
        // With `--cron`, the emails about an outage would take ten real minutes.
        let backup_entry =
            "tasklock -q --output-on-failure --require-redis --name backup --once-since 01:00 \
            --wait 6h --schedule '0 2 * * *' --late-after 6h -- /usr/local/bin/backup.sh"
                .to_owned();
        let check_entry = "tasklock status -q --max-age 12h backup".to_owned();

        let started = Timestamp::now().as_second();
        let fleet = Fleet {
            host,
            clock,
            gate,
            backup_entry,
            check_entry,
            now: 0,
            started,
        };
        // A lease has to survive a jump of the clock by one hour.
        fleet.configure_ttl("2h");
        fleet
    }

    /// Writes each host's configuration file, which is named after the host.
    fn configure_ttl(&self, ttl: &str) {
        let url = self.host.redis().url();
        for hostname in HOSTS.into_iter().chain(["adm"]) {
            let values = [
                ("url", &*url),
                ("holder", &format!("root@{hostname}")),
                ("ttl", ttl),
            ];
            let values = values.into_iter().chain([("store-timeout", "1s")]);
            let lines = values.map(|(key, value)| format!("{key} = \"{value}\"\n"));
            self.host.work.write(hostname, lines.collect::<String>());
        }
    }

    /// Moves the clocks of Redis and of the hosts. While the lock is held, the clocks move an hour at a
    /// time, and the holder renews its lease in between.
    fn advance_to(&mut self, day: i64, hour: i64) {
        let until = (day * 24 + hour) * HOUR;
        while self.now < until {
            let is_held = !self.status()["holders"][0].is_null();
            self.now = if is_held {
                until.min(self.now + HOUR)
            } else {
                until
            };
            // Runs of the same minute are listed by name, so a new minute begins at the first midnight.
            self.clock.shift(self.now - self.started % 60);
            if is_held {
                self.renew_lease();
                wait_until!(self.status()["holders"][0]["left_ms"].as_i64() > Some(HOUR * 1500));
            }
        }
    }

    /// Makes the holder renew its lease now, as it does after it has been suspended.
    fn renew_lease(&self) {
        let pid = self.status()["holders"][0]["holder"]["pid"]
            .as_i64()
            .unwrap();
        process::send(pid as i32, Signal::SIGCONT);
    }

    fn status(&self) -> Value {
        let status = "TASKLOCK_STORE_TIMEOUT=30s tasklock status --json backup";
        serde_json::from_str(&self.by_hand(status).stdout).unwrap()
    }

    /// A command as cron runs it on a host. What it prints is the email.
    fn cron(&self, hostname: &str, command: &str) -> Running {
        // tasklock reads the real clock, so invent a time zone in which it is the simulated time of day.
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
            .args([
                "-c",
                "exec 2>&1; exec /bin/sh -c \"$0\"",
                &adapt(&self.host, command),
            ])
            .env("PATH", path_with_stubs(&self.host))
            .env("TZ", zone)
            .env("TASKLOCK_CONFIG", self.host.work.file(hostname))
            .start()
    }

    /// What an administrator types on web1.
    fn by_hand(&self, command: &str) -> Finished {
        self.cron("web1", command).wait()
    }

    /// Starts the backup on these hosts. The first one gets the lock.
    fn start_on<const N: usize>(&self, hosts: [&str; N]) -> [Running; N] {
        let count = log_lines(&self.host);
        let mut waiting = 0;
        hosts.map(|hostname| {
            let run = self.cron(hostname, &self.backup_entry);
            wait_until!(log_lines(&self.host) > count && self.status()["waiting"] == waiting);
            waiting += 1;
            run
        })
    }

    fn check_in_the_morning(&mut self, day: i64, email: &str) {
        self.advance_to(day, 9);
        let check = format!("TASKLOCK_STORE_TIMEOUT=30s {}", self.check_entry);
        expect_email(self.cron("web1", &check), email);
    }
}

#[track_caller]
fn expect_email(run: Running, expected: &str) {
    expect_text(&run.wait().stdout, expected);
}

/// `*` stands for a time, a duration, a port or a pid.
#[track_caller]
fn expect_text(email: &str, expected: &str) {
    let mut rest = email;
    for (index, part) in expected.split('*').enumerate() {
        let found = if index == 0 {
            rest.starts_with(part).then_some(0)
        } else {
            rest.find(part)
        };
        let Some(at) = found else {
            panic!("the email is:\n{email}instead of:\n{expected}")
        };
        rest = &rest[at + part.len()..];
    }
    assert_eq!(rest, "", "the email is:\n{email}instead of:\n{expected}");
}

/// Three hosts run the nightly backup at 02:00 on a simulated clock. Each function plays one night,
/// and asserts the text of cron's emails. The order matters, because the emails refer to earlier
/// nights.
#[test]
#[ignore = "slow"]
fn cron_emails_explain_each_mishap_and_a_good_night_sends_none() {
    needs!(LinuxHost);
    let mut fleet = Fleet::new();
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
        fleet.advance_to(day as i64, 2);
        night(&mut fleet, day as i64);
    }
}

fn a_good_night(fleet: &mut Fleet, day: i64) {
    let runs = fleet.start_on(HOSTS);
    fleet.gate.open();
    for run in runs {
        expect_email(run, "");
    }

    fleet.check_in_the_morning(day, "");
    assert_eq!(log_lines(&fleet.host), 1);
}

fn a_late_host(fleet: &mut Fleet, day: i64) {
    let [first, second] = fleet.start_on(["web1", "web2"]);
    fleet.gate.open();
    expect_email(first, "");
    expect_email(second, "");
    fleet.advance_to(day, 7);
    expect_email(fleet.cron("web3", &fleet.backup_entry), "");

    fleet.check_in_the_morning(day, "");
}

fn a_failure_on_one_host(fleet: &mut Fleet, day: i64) {
    let [first, second, third] = fleet.start_on(HOSTS);
    let count = log_lines(&fleet.host);
    fleet.gate.send("exit 3");
    expect_email(first, TRIES_AGAIN);
    wait_until!(log_lines(&fleet.host) > count);
    fleet.gate.open();
    expect_email(second, "");
    expect_email(third, "");

    fleet.check_in_the_morning(day, "");
}

fn a_failure_on_all_hosts(fleet: &mut Fleet, day: i64) {
    let [first, second, third] = fleet.start_on(HOSTS);
    let count = log_lines(&fleet.host);
    fleet.gate.send("exit 3");
    expect_email(first, TRIES_AGAIN);
    wait_until!(log_lines(&fleet.host) > count);
    fleet.gate.send("exit 4");
    expect_email(
        second,
        "tasklock: \"backup\" failed 2 times, so the waiting runs will not retry it (--once-since): fix the job and run it by hand\n\
         tasklock: \"backup\" failed: exit 4 after *s\n",
    );
    // One email for each failure is enough.
    expect_email(third, "");

    fleet.check_in_the_morning(
        day,
        "WARNING: backup: last success: * (1d7h ago), last run: exit 4, skipped (too many failures): \
         root@web* (02:0*)\n",
    );

    // An administrator runs the backup by hand.
    fleet.gate.open();
    fleet
        .by_hand("tasklock --name backup backup.sh")
        .expect_code(0)
        .expect_exact_stdout("");

    fleet.check_in_the_morning(day, "");
}

fn ten_minutes_without_redis(fleet: &mut Fleet, day: i64) {
    fleet.host.redis().stop();
    let runs = HOSTS.map(|hostname| fleet.cron(hostname, &fleet.backup_entry));
    for run in &runs {
        run.wait_until(|| run.stdout().contains("trying again"));
    }
    fleet.host.redis().start_again();
    fleet.gate.open();
    let outage = "tasklock: waiting for \"backup\": cannot reach redis://127.0.0.1:*: connection \
                  refused; trying again\ntasklock: ";
    for run in runs {
        let email = run.wait().stdout;
        let end = match email.contains("skipped") {
            true => "skipped: \"backup\" is done: root@web* did it at 02:* ago)\n",
            false => {
                "the store is available again: got \"backup\", starting the command\n\
                 tasklock: \"backup\" succeeded after *s\n"
            }
        };
        expect_text(&email, &format!("{outage}{end}"));
    }

    fleet.check_in_the_morning(day, "");
}

fn an_outage_at_the_end(fleet: &mut Fleet, day: i64) {
    fleet.configure_ttl("6s");
    let [first, second] = fleet.start_on(["web1", "web2"]);
    let count = log_lines(&fleet.host);
    fleet.host.redis().stop();
    fleet.gate.open();
    expect_email(
        first,
        "tasklock: \"backup\" succeeded, but this could not be recorded: cannot reach \
         redis://127.0.0.1:*: connection refused; another host may run it again\n",
    );
    second.wait_until(|| second.stdout().contains("trying again"));
    fleet.host.redis().start_again();
    wait_until!(log_lines(&fleet.host) > count);
    fleet.gate.open();
    expect_email(
        second,
        "tasklock: waiting for \"backup\": cannot reach redis://127.0.0.1:*: connection refused; \
         trying again\n\
         tasklock: the store is available again: got \"backup\", starting the command\n\
         tasklock: the last run of \"backup\" left no result (root@web1, 02:0*): it was killed, \
         or its host or Redis went down; running the command again\n\
         tasklock: \"backup\" succeeded after *s\n",
    );

    fleet.check_in_the_morning(day, "");
}

fn a_hang(fleet: &mut Fleet, day: i64) {
    fleet.configure_ttl("2h");
    // In the morning, the other hosts have given up.
    let [first] = fleet.start_on(["web1"]);

    fleet.check_in_the_morning(
        day,
        "WARNING: backup: last success: * (1d7h ago), held by root@web1 pid * (*/backup.sh) since \
         02:0* (7h), no longer seen: root@web3 (*)\n",
    );
    let stop = fleet.cron("web2", "tasklock stop backup");
    expect_email(
        stop,
        "tasklock: asked root@web1 pid * (*/backup.sh) to stop; waiting until \"backup\" is released \
         (the job may take as long as its --kill-after allows)\nbackup: free\n",
    );
    expect_email(
        first,
        "tasklock: stopped \"backup\" after *s: *@* asked this run to stop; stopping pid * (TERM, KILL \
         in 10s)\n\
         tasklock: \"backup\" was stopped after *s; no other host is waiting to retry\n",
    );
}

fn a_forgotten_pause(fleet: &mut Fleet, day: i64) {
    let pause = "tasklock pause --reason 'kernel upgrade' backup 12h";
    fleet.by_hand(pause).expect_code(0).expect_silent();

    // The short wait stands for hosts that give up in the morning.
    let backup = fleet.backup_entry.replace("--wait 6h", "--wait 1s");
    for hostname in HOSTS {
        expect_email(
            fleet.cron(hostname, &backup),
            "tasklock: skipped: \"backup\" was not free within *s: paused by *@* until 14:* (*), reason: \
             kernel upgrade; \"tasklock resume backup\" ends the pause\n",
        );
    }

    fleet.check_in_the_morning(
        day,
        "WARNING: backup: last success: * (2d7h ago), last run: stopped by *@*, paused by *@* until 14:* \
         (*), reason: kernel upgrade, skipped after waiting *s (paused by *@*, reason: kernel upgrade): \
         root@web* (02:0*)\n",
    );
    fleet.gate.open();
    let repair = "tasklock resume backup >&2; tasklock --name backup backup.sh";
    fleet.by_hand(repair).expect_code(0);
}

fn two_killed_runs(fleet: &mut Fleet, day: i64) {
    fleet.configure_ttl("6s");
    let [first, second, third] = fleet.start_on(HOSTS);
    let killed = "tasklock: \"backup\" failed: tasklock was killed\n";
    let kill = |run: Running| {
        let pid = fleet.status()["holders"][0]["holder"]["pid"]
            .as_i64()
            .unwrap();
        process::send(pid as i32, Signal::SIGKILL);
        let run = run.wait();
        // cron waits until all have closed its pipe.
        run.wait_until(|| run.stdout_now().contains(killed));
        run.stdout_now().replace("Killed\n", "") // from the shell
    };
    let count = log_lines(&fleet.host);
    assert_eq!(kill(first), killed);
    second.wait_until(|| log_lines(&fleet.host) > count && second.stdout().ends_with('\n'));
    let crashed = "tasklock: the last run of \"backup\" left no result (root@web1, 02:0*): it was killed, or \
                   its host or Redis went down; running the command again\n";
    expect_text(&kill(second), &format!("{crashed}{killed}"));
    expect_email(
        third,
        "tasklock: skipped: \"backup\" failed 2 times, and the last run left no result (see tasklock \
         history backup): fix the job and run it by hand\n",
    );

    fleet.check_in_the_morning(
        day,
        "WARNING: backup: last success: * (1d ago), last run: no result (killed or cut off), skipped \
         (too many failures): root@web3 (02:0*)\n",
    );
    fleet.gate.open();
    fleet
        .by_hand("tasklock --name backup backup.sh")
        .expect_code(0)
        .expect_exact_stdout("");
}

fn a_dead_host(fleet: &mut Fleet, day: i64) {
    fleet.configure_ttl("2h");
    let [first, second] = fleet.start_on(["web1", "web2"]);
    fleet.gate.open();
    expect_email(first, "");
    expect_email(second, "");

    fleet.advance_to(day, 9);
    let check = "tasklock status -q --max-age 12h --min-hosts 3 backup";
    expect_email(
        fleet.cron("web1", check),
        "WARNING: backup: last success: * (7h ago), only 2 of 3 hosts requested the lock in the last 12h, missing: \
         root@web3 (*)\n",
    );

    // A new host takes the place of web3.
    expect_email(fleet.cron("adm", "tasklock --name backup true"), "");
    expect_email(fleet.cron("web1", check), "");
}
