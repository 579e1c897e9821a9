//! Passwords and certificates in files, which an operator replaces while runs hold or await the lock.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use rstest::rstest;

use super::{expect_skipped, warnings};
use crate::support::redis::Server;
use crate::support::rights::needs;
use crate::support::tls::Certificates;
use crate::support::{Cmd, Finished, Host, Job};

/// Which side gets the new credentials first.
#[derive(Clone, Copy)]
enum Order {
    FilesFirst,
    ServerFirst,
}

/// Writes the URL with this `password` to the private files `url` and `config.toml`, and the password
/// alone to `password`.
fn write_password_files(host: &Host, password: &str) {
    let url = host.url.replace("//", &format!("//:{password}@"));
    let config = format!("url = \"{url}\"\n");
    let by_password = format!("url = '{}'\npassword-file = 'password'", host.url);
    for (name, text) in [
        ("config.toml", config),
        ("url", url),
        ("password", password.to_owned()),
        ("by-password.toml", by_password),
    ] {
        fs::set_permissions(host.work.write(name, text), Permissions::from_mode(0o600)).unwrap();
    }
}

/// Sends `CONFIG SET`, and disconnects the clients so that they have to authenticate again.
fn reconfigure(server: &Server, settings: &[&str]) {
    server.command(&[&["CONFIG", "SET"], settings].concat());
    for kind in ["normal", "pubsub"] {
        server.command(&["CLIENT", "KILL", "TYPE", kind]);
    }
}

/// Starts `run` as a holder and as a waiter, and updates both sides in the given `order`. The holder
/// has to warn exactly if the server is ahead of the files. Returns the holder's output.
#[track_caller]
fn expect_holder_and_waiter_survive(
    host: &Host,
    run: Cmd,
    order: Order,
    update_files: impl Fn(),
    update_server: impl Fn(),
) -> Finished {
    let mut holder = Job::start(run.clone());
    let waiter = run.args(["--wait", "1m", "true"]).start_waiting();

    let expected_warnings = match order {
        Order::FilesFirst => {
            update_files();
            update_server();
            0
        }
        Order::ServerFirst => {
            update_server();
            holder.running.wait_for_stderr("cannot renew");
            update_files();
            holder.running.wait_for_stderr("the outage is over");
            1
        }
    };

    host.redis().wait_for_renewal();
    let holder = holder.exit_with(7);
    holder.expect_code(7).expect_not_printed("s3cret");

    let mut warnings = warnings(&holder);
    if matches!(order, Order::ServerFirst) {
        // During the outage, the holder keeps reading the files, so it may find them half replaced.
        warnings.retain(|line| !line.ends_with("; the earlier settings stay in use"));
    }
    assert_eq!(warnings.len(), expected_warnings);

    waiter.wait().expect_code(0).expect_not_printed("s3cret");
    holder
}

/// tasklock reads its files again when Redis rejects the password. `order` says whether the files or
/// the server get the new password first.
#[rstest]
#[ignore = "slow"]
fn a_holder_and_a_waiter_survive_a_new_password(
    #[values("--url-file url", "--config config.toml", "--config by-password.toml")] option: &str,
    #[values(Order::FilesFirst, Order::ServerFirst)] order: Order,
) {
    let host = Host::with_server(Server::with().password("s3cret-old").start());
    write_password_files(&host, "s3cret-old");
    // The host's TASKLOCK_URL would override the configuration file.
    let run = host
        .tasklock(&format!("--name job --ttl 12s {option}"))
        .under(["env", "-u", "TASKLOCK_URL"]);
    let update_files = || write_password_files(&host, "s3cret-new");
    let update_server = || reconfigure(host.redis(), &["requirepass", "s3cret-new"]);

    let holder = expect_holder_and_waiter_survive(&host, run, order, update_files, update_server);

    if matches!(order, Order::ServerFirst) {
        holder.expect_in_stderr("rejected the credentials");
    }
}

/// The server requires client certificates. `order` says whether the client's files or the server
/// move to the new CA first.
#[rstest]
#[ignore = "slow"]
fn a_holder_and_a_waiter_survive_certificates_from_a_new_ca(
    #[values(Order::FilesFirst, Order::ServerFirst)] order: Order,
) {
    let old = Certificates::new();
    let new = Certificates::new();
    let host = Host::with_server(Server::with().tls(&old, "yes").start());
    let install = |certificates: &Certificates| {
        fs::copy(certificates.ca(), host.work.file("ca")).unwrap();
        fs::copy(&certificates.client().cert, host.work.file("cert")).unwrap();
        fs::copy(&certificates.client().key, host.work.file("key")).unwrap();
    };
    install(&old);

    let run = host
        .tasklock("--name job --ttl 12s --tls-ca ca --tls-cert cert --tls-key key")
        .url(&host.redis().tls_url());
    let update_files = || install(&new);
    let update_server = || {
        let ca = new.ca();
        let settings = [
            ["tls-ca-cert-file", ca.to_str().unwrap()],
            ["tls-cert-file", new.server().cert.to_str().unwrap()],
            ["tls-key-file", new.server().key.to_str().unwrap()],
        ];
        reconfigure(host.redis(), &settings.concat());
    };

    expect_holder_and_waiter_survive(&host, run, order, update_files, update_server);
}

#[test]
#[ignore = "slow"]
fn a_url_file_that_becomes_invalid_is_reported_and_the_old_password_stays_in_use() {
    let host = Host::with_server(Server::with().password("s3cret-old").start());
    write_password_files(&host, "s3cret-old");
    let mut job = Job::start(host.tasklock("--name job --ttl 12s --url-file url"));

    // The rejected password makes the job read the file again.
    host.work.write("url", "");
    reconfigure(host.redis(), &["requirepass", "s3cret-new"]);
    job.running
        .wait_for_stderr("; the earlier settings stay in use");

    host.redis()
        .command(&["CONFIG", "SET", "requirepass", "s3cret-old"]);
    job.running.wait_for_stderr("the outage is over");
    job.exit_with(7).expect_code(7).expect_not_printed("s3cret");
}

#[test]
fn a_url_file_keeps_the_password_out_of_arguments_environments_and_messages() {
    needs!(LinuxHost);
    let host = Host::with_server(Server::with().password("s3cret").start());
    write_password_files(&host, "s3cret");
    let run = || host.tasklock("--name job -vv --url-file url");

    let job = Job::start(run());

    let pids = job.running.processes();
    assert!(pids.contains(&job.child));
    for pid in pids {
        for file in ["cmdline", "environ"] {
            let content = fs::read(format!("/proc/{pid}/{file}")).unwrap_or_default();
            assert!(
                !String::from_utf8_lossy(&content).contains("s3cret"),
                "{file}"
            );
        }
    }
    expect_skipped(run()).expect_not_printed("s3cret");
    job.exit_with(7).expect_code(7).expect_not_printed("s3cret");
}
