//! TLS: which certificates are accepted, and what is reported when one is not.

use std::fs;

use rcgen::DnType::{CommonName, OrganizationName};
use rcgen::{CustomExtension, GeneralSubtree, KeyPair, NameConstraints, PublicKeyData};
use rstest::rstest;

use super::{expect_not_run, expect_released};
use crate::support::listener::Listener;
use crate::support::proxy::Proxy;
use crate::support::redis::Server;
use crate::support::store::reply_and_close;
use crate::support::tls::{Certificates, Pair};
use crate::support::{Host, Job};

/// A host that connects to `name` with TLS. The server has these `certificates`, and doesn't ask for a
/// client certificate. The CA is in the file `ca.pem`.
fn tls_host(name: &str, certificates: &Certificates) -> Host {
    let mut host = Host::with_server(Server::with().tls(certificates, "no").start());
    host.url = host.redis().tls_url().replace("127.0.0.1", name);
    fs::copy(certificates.ca(), host.work.file("ca.pem")).unwrap();
    host
}

#[test]
#[ignore = "slow"]
fn a_job_renews_its_lease_after_reconnecting_with_tls() {
    let certificates = Certificates::new();
    let host = tls_host("127.0.0.1", &certificates);
    let proxy = Proxy::start(host.redis().tls_address());
    let job = Job::start(
        host.tasklock("--name job --ttl 12s --tls-ca ca.pem")
            .url(&proxy.tls_url()),
    );

    proxy.cut();

    host.redis().wait_for_renewal();
    job.exit_with(7).expect_code(7).expect_silent();
    expect_released(host.redis());
}

#[test]
fn a_certificate_for_the_host_name_is_accepted() {
    let certificates = Certificates::new();
    let host = tls_host("localhost", &certificates);

    let run = host.tasklock("--name job --tls-ca ca.pem true").run();

    run.expect_code(0).expect_silent();
    expect_released(host.redis());
}

/// The bundle has a second CA, and either CA may be the one that isn't in an ordinary block.
#[rstest]
#[case::plain(|block: &str| block.to_owned(), 0)]
#[case::no_final_newline(|block: &str| block.trim_end().to_owned(), 64)]
#[case::byte_order_mark(|block: &str| format!("\u{feff}{block}"), 64)]
#[case::indented(|block: &str| block.lines().map(|line| format!("  {line}\n")).collect(), 64)]
#[case::trusted(|block: &str| block.replace("CERTIFICATE", "TRUSTED CERTIFICATE"), 64)]
fn a_bundle_is_read_whole_or_refused(#[case] save: fn(&str) -> String, #[case] code: i32) {
    let certificates = Certificates::new();
    let host = tls_host("127.0.0.1", &certificates);
    let ours = host.work.read("ca.pem");
    let other = fs::read_to_string(Certificates::foreign().ca()).unwrap();

    for [saved, plain] in [[&ours, &other], [&other, &ours]] {
        let bundle = format!("{plain}{}{plain}", save(saved));
        host.work.write("bundle.pem", bundle);

        let run = host.tasklock("--name job --tls-ca bundle.pem true").run();

        run.expect_code(code);
        if code != 0 {
            run.expect_in_stderr("bundle.pem has a certificate that cannot be read: each block")
                .expect_in_stderr("byte order mark or TRUSTED");
        }
    }
}

#[test]
fn a_url_from_celery_connects_only_if_the_certificate_is_valid() {
    let certificates = Certificates::new();
    let mut host = tls_host("localhost", &certificates);
    host.url += "/0?ssl_cert_reqs=required";

    expect_not_run(host.tasklock("--name job"), 78, "--tls-ca");
    let run = host.tasklock("--name job --tls-ca ca.pem true").run();

    run.expect_code(0).expect_silent();
    expect_released(host.redis());
}

#[test]
fn the_system_cas_are_used_even_if_one_file_is_broken() {
    let certificates = Certificates::new();
    let host = tls_host("127.0.0.1", &certificates);
    // The directory already contains the right CA.
    host.work
        .write("broken.pem", "-----BEGIN CERTIFICATE-----\n");

    let run = host
        .tasklock("--name job true")
        .env("SSL_CERT_DIR", host.work.path())
        .run();

    run.expect_code(0).expect_silent();
}

#[rstest]
#[case::expired(Certificates::expired(), "xpired")]
#[case::another_name(Certificates::for_host("elsewhere.test"), "not valid for name")]
#[case::another_ca(Certificates::foreign(), "--tls-ca")]
fn an_invalid_server_certificate_is_rejected_with_the_reason(
    #[case] certificates: Certificates,
    #[case] reason: &str,
) {
    let host = tls_host("127.0.0.1", &certificates);

    let finished = expect_not_run(host.tasklock("--name job --tls-ca ca.pem"), 78, reason);

    finished.expect_in_stderr(&host.url);
    expect_released(host.redis());
}

/// "localhost" must not count as the issuer's name, or as bytes inside another attribute. A rejected
/// certificate gives exit code 78.
#[test]
fn without_alt_names_only_the_common_name_of_the_subject_can_name_the_server() {
    // The DER encoding of the attribute "CN=localhost".
    let embedded = "\x06\x03\x55\x04\x03\x0c\x09localhost";

    for (subject, issuer, code) in [
        ((CommonName, "some-client"), "localhost", 78),
        ((OrganizationName, embedded), "some-ca", 78),
        ((CommonName, "localhost"), "some-ca", 0),
        ((CommonName, "LOCALHOST"), "some-ca", 0),
    ] {
        let certificates = Certificates::without_alt_names(&[subject], issuer);
        let host = tls_host("localhost", &certificates);

        let finished = host.tasklock("--name job --tls-ca ca.pem true").run();

        finished.expect_code(code);
        assert_eq!(finished.stderr.contains("names no host"), code == 78);
    }
}

/// The server's certificate names its host only in the common name. A rejected certificate gives 78.
#[test]
#[ignore = "slow"]
fn a_common_name_has_to_satisfy_the_name_constraints_of_every_ca() {
    let domain = |name: &str| vec![GeneralSubtree::DnsName(name.to_owned())];
    let email = |name: &str| vec![GeneralSubtree::Rfc822Name(name.to_owned())];
    let network = |text: &str| vec![GeneralSubtree::IpAddress(text.parse().unwrap())];

    for (common_name, permitted_subtrees, excluded_subtrees, code) in [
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

        // The constraints are either on the intermediate CA or on the root CA.
        for is_at_root in [false, true] {
            let certificates = Certificates::constrained(common_name, &constraints, is_at_root);
            let host = tls_host(common_name, &certificates);

            host.tasklock("--name job --tls-ca ca.pem true")
                .run()
                .expect_code(code);
        }
    }
}

/// tasklock checks that `--tls-key` belongs to `--tls-cert`. A search for the public key anywhere in
/// the certificate's bytes would accept this pair.
#[test]
fn a_client_key_that_only_appears_in_an_extension_of_the_certificate_does_not_match() {
    const EXAMPLE_OID: &[u64] = &[1, 3, 6, 1, 4, 1, 32473, 1];
    let other_key = KeyPair::generate().unwrap();
    let certificates = Certificates::changed(|params| {
        let content = other_key.subject_public_key_info();
        let extension = CustomExtension::from_oid_content(EXAMPLE_OID, content);
        params.custom_extensions.push(extension);
    });
    let with_extension = &certificates.server().cert;
    let host = tls_host("127.0.0.1", &certificates);
    host.work.write("other.key", other_key.serialize_pem());

    let run = host.tasklock("--name job --tls-ca ca.pem --tls-key other.key --tls-cert");
    let finished = run.arg(with_extension).arg("true").run();

    finished.expect_in_stderr("this key does not match the client certificate");
}

#[test]
fn mutual_tls_needs_a_client_certificate_from_the_right_ca() {
    let certificates = Certificates::new();
    let server = Server::with().tls(&certificates, "yes").start();
    let host = Host::with_url(&server.tls_url());
    let anonymous = || host.tasklock("--name job --tls-ca").arg(certificates.ca());
    let presenting = |pair: &Pair| {
        anonymous()
            .arg("--tls-cert")
            .arg(&pair.cert)
            .arg("--tls-key")
            .arg(&pair.key)
    };

    let accepted = presenting(certificates.client()).arg("true").run();
    accepted.expect_code(0).expect_silent();

    expect_not_run(anonymous(), 78, "--tls-cert");
    expect_not_run(presenting(certificates.foreign_client()), 78, "--tls-cert");
}

/// OpenSSL sends "handshake failure" if, for example, it only allows X448 for the key exchange.
#[rstest]
#[case::handshake_failure(40, "X25519, P-256 or P-384")]
#[case::protocol_version(70, "have no TLS version")]
fn a_fatal_alert_from_the_server_is_explained(#[case] alert: u8, #[case] explanation: &str) {
    // The record's type is 21 (alert), its version 3.3, its length 2, and the level 2 (fatal).
    let server =
        Listener::start(move |stream| reply_and_close(stream, &[21, 3, 3, 0, 2, 2, alert]));
    let host = Host::with_url(&server.url().replace("redis:", "rediss:"));

    expect_not_run(host.tasklock("--name job"), 78, explanation);
}

#[test]
#[ignore = "slow"]
fn a_scheme_that_does_not_suit_the_port_is_explained() {
    let certificates = Certificates::new();
    let host = tls_host("127.0.0.1", &certificates);
    let plain_port = host.redis().address();
    let tls_port = host.redis().tls_address();

    for (options, right_scheme) in [
        (
            format!("--url rediss://{plain_port} --tls-ca ca.pem"),
            "redis://",
        ),
        (format!("--url redis://{tls_port}"), "rediss://"),
        (format!("--url redis://:s3cret@{tls_port}"), "rediss://"),
    ] {
        let run = host.tasklock(&format!("--name job --store-timeout 1s {options}"));
        expect_not_run(run, 69, &format!("use {right_scheme} in the URL"));
    }
}

#[rstest]
#[case::insecure("--tls-insecure", true)]
#[case::verified("--tls-ca ca.pem", false)]
fn a_suggested_command_checks_the_certificate_as_the_run_did(
    #[case] option: &str,
    #[case] is_insecure: bool,
) {
    let certificates = Certificates::new();
    let host = tls_host("127.0.0.1", &certificates);
    let job = host.tasklock(&format!(
        "--name job --once-key k --wait 10ms {option} true"
    ));
    let pause = host.tasklock(&format!("pause job 1h {option}"));
    pause.run().expect_code(0);

    let skipped = job.clone().run();
    let (_, suggestion) = skipped.stderr.split_once("\"tasklock ").unwrap();
    let (suggestion, _) = suggestion.split_once("\" ends the pause").unwrap();
    host.tasklock(suggestion).run().expect_code(0);

    assert_eq!(suggestion.contains("--tls-insecure"), is_insecure);
    job.run().expect_code(0);
}
