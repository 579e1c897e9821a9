//! What the site's chat gets.

use std::time::Duration;

use insta::assert_snapshot;

use super::{Site, replace_after};
use crate::support::rights::needs;

/// Runs each script, and lists it with the messages that it has caused.
fn messages(site: &Site, scripts: &[&str]) -> String {
    let mut listing = String::new();
    for script in scripts {
        // A host remembers its own problems in /run/lock, which other tests use with the real date.
        let mount = "mkdir -p run && mount --bind run /run/lock && exec \"$@\"";
        site.shell(script)
            .under(["unshare", "--mount", "sh", "-c", mount, "sh"])
            .run();
        listing += &format!("$ {script}\n");
        for message in site.chat.take_messages() {
            listing += &format!("{}\n\n", message.text());
        }
    }
    site.anonymize(&listing)
}

#[test]
#[ignore = "slow"]
fn checks() {
    needs!(SettableClock, Root, Namespaces);
    let site = Site::on_a_bad_night();
    let mut listing = messages(
        &site,
        &[
            "tasklock status --late --alert",
            "tasklock status --max-age 1h --alert backup billing import",
            "tasklock status --max-age 26h --min-hosts 3 --alert backup",
            "tasklock status --min-hosts 2 --alert export sync",
            "tasklock status --late --alert 'shop-*'",
            "tasklock status --late --alert bakcup",
            "tasklock status --late --alert --lat",
        ],
    );

    site.host.clock().stop_for_programs("2040-03-07T01:00Z");
    listing += &messages(
        &site,
        &["tasklock status --late --alert cleanup # the next night"],
    );
    site.host.lose_data();
    listing += &messages(&site, &["tasklock status --late --alert # after a flush"]);
    site.host.redis().kill();
    listing += &messages(
        &site,
        &["tasklock status --late --alert # during an outage"],
    );

    assert_snapshot!(listing);
}

#[test]
#[ignore = "slow"]
fn runs() {
    needs!(SettableClock, Root, Namespaces, BootId);
    let site = Site::empty();
    site.host.work.program("job.sh", "#!/bin/sh\neval \"$1\"");
    site.host.cron();
    site.run("sync", "web3", "@daily").holding().kill();
    for host in ["web2", "web3"] {
        site.run("audit", host, "@daily")
            .once_per(Duration::from_hours(24))
            .holding()
            .kill();
    }
    site.set_time("02:12");

    let mut listing = messages(
        &site,
        &[
            "tasklock --name import ./job.sh 'echo error: feed returned 503 >&2; exit 3'",
            "tasklock --name import ./job.sh 'kill -KILL $$'",
            "tasklock --name import ./job.sh",
            "tasklock --name deploy --reason 'release 1.4' ./job.sh 'exit 1'",
            "tasklock --name backup --once-per 1d ./job.sh 'exit 2'",
            "tasklock --name backup --once-per 1d ./job.sh 'exit 4'",
            "tasklock --name dump -- tasklock --notify= --name db ./job.sh 'exit 2'",
            "tasklock --name reindex --max-runtime 1s ./job.sh 'exec sleep 600'",
            "tasklock --name worker ./job.sh 'kill $PPID; exec sleep 600'",
            "tasklock --name sync ./job.sh # after a crash on web3",
            "tasklock --name audit --once-per 1d ./job.sh # after two crashes",
            "tasklock --name report ./reprot.sh",
            "tasklock --name report --cron 5m ./job.sh",
            "for job in ./job.sh true; do ./cron -c \"tasklock --name copy --cron @hourly $job; exit\"; done",
            "tasklock --name report --schedule 1d --late-after 0 -- ./job.sh",
            "tasklock --name report ./job.sh 'echo done' >/dev/full 2>&1",
        ],
    );

    let kill_redis = format!(
        "#!/bin/sh\nkill -KILL {}; exec sleep 600",
        site.host.redis().pid()
    );
    site.host.work.program("export.sh", kill_redis);
    listing += &messages(
        &site,
        &[
            "tasklock --name export --ttl 5s ./export.sh # Redis goes down",
            "tasklock --name poll --store-timeout 1s ./job.sh",
            "tasklock --name poll --store-timeout 1s --on-unavailable run ./job.sh",
        ],
    );

    // The durations are measured with a clock that doesn't stand still.
    let lines = listing
        .lines()
        .map(|line| match line.split_once("; ").unwrap_or((line, "")) {
            (start, _) if line.starts_with('"') => {
                replace_after(start, " after ", "12m") + &line[start.len()..]
            }
            _ => line.to_owned(),
        });
    assert_snapshot!(Vec::from_iter(lines).join("\n"));
}
