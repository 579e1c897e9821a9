//! An operator changes passwords and certificates while jobs hold the lock and wait for it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::{NAME, expect_done, secret, warnings};
use crate::support::redis::Server;
use crate::support::tls::Certificates;
use crate::support::{Cmd, Job, Scratch};

/// A server whose clients find the password or the certificates in files.
struct Site {
    server: Server,
    dir: Scratch,
    options: Vec<String>,
    change_server: fn(&Site),
    change_files: fn(&Site),
    /// What a run says between the two changes.
    refusal: &'static str,
    _certificates: [Certificates; 2],
}

impl Site {
    fn tasklock(&self) -> Cmd {
        let run = Cmd::tasklock().args(["--name", NAME, "--ttl", "12s"]);
        run.args(self.options.clone())
    }

    /// Changes what the server accepts, and closes the connections of its clients.
    fn change_server(&self) {
        (self.change_server)(self);
        self.cut();
    }

    fn cut(&self) {
        for kind in ["normal", "pubsub"] {
            self.server.command(&["CLIENT", "KILL", "TYPE", kind]);
        }
    }

    fn url(&self, password: &str) -> String {
        self.server.url().replace("//", &format!("//:{password}@"))
    }
}

fn write_secret(dir: &Scratch, name: &str, text: &str) -> String {
    let path = dir.write(name, text);
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    path.display().to_string()
}

fn with_password(option: &str, change_files: fn(&Site)) -> Site {
    let password = secret();
    let site = Site {
        server: Server::with().password(&password).start(),
        dir: Scratch::new(),
        options: Vec::new(),
        change_server: |site| {
            drop(
                site.server
                    .command(&["CONFIG", "SET", "requirepass", &format!("{}-2", secret())]),
            )
        },
        change_files,
        refusal: "rejected the credentials",
        _certificates: [Certificates::new(), Certificates::new()],
    };
    let url = site.url(&password);
    let file = match option {
        "--config" => write_secret(&site.dir, "file", &format!("url = \"{url}\"\n")),
        _ => write_secret(&site.dir, "file", &url),
    };
    Site {
        options: vec![option.to_owned(), file],
        ..site
    }
}

fn url_file() -> Site {
    with_password("--url-file", |site| {
        write_secret(&site.dir, "file", &site.url(&format!("{}-2", secret())));
    })
}

fn configuration() -> Site {
    with_password("--config", |site| {
        let url = site.url(&format!("{}-2", secret()));
        write_secret(&site.dir, "file", &format!("url = \"{url}\"\n"));
    })
}

/// All certificates are replaced by those of another authority.
fn certificates() -> Site {
    let certificates = [Certificates::new(), Certificates::new()];
    let server = Server::with().tls(&certificates[0], "yes").start();
    let site = Site {
        dir: Scratch::new(),
        options: vec!["--url".to_owned(), server.tls_url()],
        server,
        change_server: |site| {
            let [_, new] = &site._certificates;
            let text = |path: &Path| path.display().to_string();
            let (ca, cert, key) = (
                text(&new.ca()),
                text(&new.server().cert),
                text(&new.server().key),
            );
            let files = [
                "tls-ca-cert-file",
                &ca,
                "tls-cert-file",
                &cert,
                "tls-key-file",
                &key,
            ];
            site.server
                .command(&[&["CONFIG", "SET"], &files[..]].concat());
        },
        change_files: |site| copy_certificates(site, &site._certificates[1]),
        refusal: "",
        _certificates: certificates,
    };
    copy_certificates(&site, &site._certificates[0]);
    let file = |name| site.dir.file(name).display().to_string();
    let files = [
        ["--tls-ca", "ca"],
        ["--tls-cert", "cert"],
        ["--tls-key", "key"],
    ];
    let files = files
        .map(|[option, name]| [option.to_owned(), file(name)])
        .concat();
    Site {
        options: [site.options.clone(), files].concat(),
        ..site
    }
}

fn copy_certificates(site: &Site, from: &Certificates) {
    for (source, name) in [
        (&from.ca(), "ca"),
        (&from.client().cert, "cert"),
        (&from.client().key, "key"),
    ] {
        fs::copy(source, site.dir.file(name)).unwrap();
    }
}

#[test]
fn jobs_and_waiting_runs_survive_new_passwords_and_certificates() {
    for site in [url_file, configuration, certificates] {
        for are_files_first in [true, false] {
            let site = site();
            let mut job = Job::start(site.tasklock());
            let mut waiter = site.tasklock().args(["--wait", "1m"]).arg("true").start();
            waiter.wait_for_stderr("waiting for");
            if are_files_first {
                (site.change_files)(&site);
                site.change_server();
            } else {
                site.change_server();
                job.running.wait_for_stderr("cannot renew");
                job.running.wait_for_stderr(site.refusal);
                (site.change_files)(&site);
                job.running.wait_for_stderr("the outage is over");
            }
            super::wait_for_refresh(&site.server);
            let finished = job.finish();
            expect_done(&finished);
            assert_eq!(
                warnings(&finished).len(),
                usize::from(!are_files_first),
                "{finished}"
            );
            assert!(!finished.stderr.contains(&secret()));
            let waited = waiter.wait();
            waited.expect_code(0);
            assert!(!waited.stderr.contains(&secret()));
        }
    }
}

#[test]
fn an_error_in_a_new_file_is_reported_and_the_old_password_stays_in_use() {
    let site = url_file();
    let mut job = Job::start(site.tasklock());
    write_secret(&site.dir, "file", "");
    site.change_server();
    job.running
        .wait_for_stderr("; the earlier settings stay in use");
    site.server
        .command(&["CONFIG", "SET", "requirepass", &secret()]);
    job.running.wait_for_stderr("the outage is over");
    let finished = job.finish();
    finished.expect_code(crate::support::DONE);
    assert!(!finished.stderr.contains(&secret()), "{finished}");
}
