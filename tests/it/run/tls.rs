//! TLS: which certificates are accepted, and what is reported when one is not.

use std::fs;

use rcgen::DnType::{CommonName, OrganizationName};
use rcgen::{CustomExtension, GeneralSubtree, KeyPair, NameConstraints, PublicKeyData};

use super::{DONE, Job, expect_free, expect_refused, secret, tasklock, wait_for_refresh};
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::store::{fake_server, reply_and_close};
use crate::support::tls::{Certificates, Pair};
use crate::support::{Cmd, Scratch};

fn trusting(url: &str, certificates: &Certificates) -> Cmd {
    tasklock(url).arg("--tls-ca").arg(certificates.ca())
}

fn with_certificate(tasklock: Cmd, pair: &Pair) -> Cmd {
    tasklock
        .arg("--tls-cert")
        .arg(&pair.cert)
        .arg("--tls-key")
        .arg(&pair.key)
}

#[test]
fn a_lock_is_held_through_tls() {
    let certificates = Certificates::new();
    let server = Server::with().tls(&certificates, "no").start();
    let proxy = Proxy::start(server.tls_address());
    let job = Job::start(trusting(&proxy.tls_url(), &certificates));
    proxy.cut();
    wait_for_refresh(&server);
    job.finish().expect_code(DONE).expect_silent();
    let by_name = server.tls_url().replace("127.0.0.1", "localhost");
    trusting(&by_name, &certificates)
        .sh("exit 0")
        .run()
        .expect_code(0)
        .expect_silent();
    expect_free(&server);
}

#[test]
fn the_certificates_of_the_system_are_used_even_if_some_cannot_be_read() {
    let certificates = Certificates::new();
    let server = Server::with().tls(&certificates, "no").start();
    let directory = Scratch::new();
    directory.write("broken.pem", "-----BEGIN CERTIFICATE-----\n");
    fs::copy(certificates.ca(), directory.file("own.pem")).unwrap();
    let system = tasklock(&server.tls_url()).env("SSL_CERT_DIR", directory.path());
    system.sh("exit 0").run().expect_code(0).expect_silent();
}

#[test]
fn a_server_that_cannot_be_trusted_is_refused_with_the_reason() {
    for (certificates, reason) in [
        (Certificates::expired(), "xpired"),
        (
            Certificates::for_host("elsewhere.test"),
            "not valid for name",
        ),
        (Certificates::foreign(), "--tls-ca"),
    ] {
        let server = Server::with().tls(&certificates, "no").start();
        let run = trusting(&server.tls_url(), &certificates);
        expect_refused(run, 78, reason).expect_in_stderr(&server.tls_url());
        expect_free(&server);
    }
}

#[test]
fn only_the_common_name_of_the_subject_can_stand_in_for_the_host() {
    // The DER encoding of the attribute "CN=localhost".
    let embedded = "\x06\x03\x55\x04\x03\x0c\x09localhost";
    for (subject, issuer, code) in [
        ((CommonName, "some-client"), "localhost", 78),
        ((OrganizationName, embedded), "authority", 78),
        ((CommonName, "localhost"), "authority", 0),
        ((CommonName, "LOCALHOST"), "authority", 0),
    ] {
        let certificates = Certificates::without_alt_names(&[subject], issuer);
        let server = Server::with().tls(&certificates, "no").start();
        let url = server.tls_url().replace("127.0.0.1", "localhost");

        let finished = trusting(&url, &certificates).arg("true").run();
        finished.expect_code(code);
        assert_eq!(finished.stderr.contains("names no host"), code == 78);
    }
}

#[test]
fn a_common_name_has_to_satisfy_the_name_constraints_of_every_ca() {
    let domain = |name: &str| vec![GeneralSubtree::DnsName(name.to_owned())];
    let email = |name: &str| vec![GeneralSubtree::Rfc822Name(name.to_owned())];
    let network = |text: &str| vec![GeneralSubtree::IpAddress(text.parse().unwrap())];

    for (host, permitted_subtrees, excluded_subtrees, code) in [
        ("localhost", domain("localhost"), vec![], 0),
        ("localhost", vec![], domain("dev.test"), 0),
        ("localhost", domain("dev.test"), vec![], 78),
        ("localhost", domain("host"), vec![], 78),
        ("localhost", vec![], domain("LOCALHOST"), 78),
        ("localhost", email("prod.test"), vec![], 0),
        ("localhost", email("dev.test"), vec![], 78),
        ("127.0.0.1", network("127.0.0.0/8"), vec![], 0),
        ("127.0.0.1", network("10.0.0.0/8"), vec![], 78),
        ("127.0.0.1", domain("dev.test"), vec![], 78),
    ] {
        let constraints = NameConstraints {
            permitted_subtrees,
            excluded_subtrees,
        };
        for is_at_root in [false, true] {
            let certificates = Certificates::constrained(host, &constraints, is_at_root);
            let server = Server::with().tls(&certificates, "no").start();
            let url = server.tls_url().replace("127.0.0.1", host);

            trusting(&url, &certificates)
                .arg("true")
                .run()
                .expect_code(code);
        }
    }
}

#[test]
fn a_key_that_a_certificate_only_mentions_is_not_its_key() {
    let other_key = KeyPair::generate().unwrap();
    let certificates = Certificates::changed(|params| {
        let content = other_key.subject_public_key_info();
        let extension = CustomExtension::from_oid_content(&[1, 3, 6, 1, 4, 1, 32473, 1], content);
        params.custom_extensions.push(extension);
    });
    let scratch = Scratch::new();
    let pair = Pair {
        cert: certificates.server().cert.clone(),
        key: scratch.write("other.key", other_key.serialize_pem()),
    };
    let server = Server::with().tls(&certificates, "no").start();

    let run = with_certificate(trusting(&server.tls_url(), &certificates), &pair);
    let finished = run.arg("true").run();
    finished.expect_in_stderr("this key does not match the client certificate");
}

#[test]
fn a_server_that_wants_a_certificate_gets_ours() {
    let certificates = Certificates::new();
    let server = Server::with().tls(&certificates, "yes").start();
    let run = trusting(&server.tls_url(), &certificates);
    let ours = with_certificate(run.clone(), certificates.client());
    ours.sh("exit 0").run().expect_code(0).expect_silent();
    expect_refused(run.clone(), 78, "--tls-cert");
    expect_refused(
        with_certificate(run, certificates.foreign_client()),
        78,
        "--tls-cert",
    );
}

#[test]
fn a_server_with_other_groups_for_the_key_exchange_is_explained() {
    // Sent by OpenSSL if it allows only X448: the fatal alert "handshake failure".
    let server = fake_server(|stream| reply_and_close(stream, b"\x15\x03\x03\0\x02\x02\x28"));
    expect_refused(
        tasklock(&server.replace("redis:", "rediss:")),
        78,
        "X25519, P-256 or P-384",
    );
}

#[test]
fn a_url_with_the_wrong_scheme_is_explained() {
    let certificates = Certificates::new();
    let server = Server::with().tls(&certificates, "no").start();
    let hasty = ["--store-timeout", "1s"];
    let plain = trusting(&format!("rediss://{}", server.address()), &certificates);
    expect_refused(plain.args(hasty), 69, "use redis:// in the URL");
    for login in [String::new(), format!(":{}@", secret())] {
        let url = format!("redis://{login}{}", server.tls_address());
        expect_refused(tasklock(&url).args(hasty), 69, "use rediss:// in the URL");
    }
}

#[test]
fn a_server_without_a_common_tls_version_does_not_ask_for_a_client_certificate() {
    const PROTOCOL_VERSION_ALERT: &[u8] = &[21, 3, 3, 0, 2, 2, 70];
    let url = fake_server(|stream| reply_and_close(stream, PROTOCOL_VERSION_ALERT))
        .replace("redis:", "rediss:");

    let run = Cmd::tasklock()
        .url(&url)
        .args(["--name", "job", "true"])
        .run();
    run.expect_code(78).expect_in_stderr("have no TLS version");
}
