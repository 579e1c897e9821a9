//! What `doctor` says about TLS certificates.

use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use rstest::rstest;

use super::{doctor, finding};
use crate::support::cluster::Cluster;
use crate::support::redis::Server;
use crate::support::tls::Certificates;

/// A lock may be on any node, so `doctor` has to check more than the node in the URL.
#[test]
#[ignore = "slow"]
fn an_untrusted_certificate_on_any_node_of_a_cluster_is_an_error() {
    let certificates = Certificates::new();
    let cluster = Cluster::with(|node| node.persistent().tls_node(&certificates));

    // Replace the files with those of another CA, and make only one node reload them.
    let files = certificates.server();
    let foreign = Certificates::foreign();
    fs::copy(&foreign.server().cert, &files.cert).unwrap();
    fs::copy(&foreign.server().key, &files.key).unwrap();
    let untrusted = &cluster.nodes[2];
    untrusted.command(&[
        "CONFIG",
        "SET",
        "tls-cert-file",
        files.cert.to_str().unwrap(),
    ]);

    let ca = format!("--tls-ca {}", certificates.ca().display());
    for trusted in &cluster.nodes[..2] {
        let report = doctor(&trusted.tls_url(), &ca);

        report
            .expect_code(78)
            .expect_in_stdout(&format!("cannot trust {}", untrusted.tls_url()));
        assert!(report.stdout.starts_with("error    reach "), "{report}");
    }
}

/// `doctor` warns, and exits with 1, if the time left is under both two weeks and a fifth of the
/// lifetime. The rule applies to the server's certificate and to the client's.
#[rstest]
#[case::overdue(90, 13, true)]
#[case::in_time(90, 15, false)]
#[case::shorter_lifetime_in_time(60, 13, false)]
#[case::weekly_overdue(7, 1, true)]
#[case::weekly_in_time(7, 2, false)]
fn a_certificate_near_the_end_of_its_lifetime_is_a_warning(
    #[case] lifetime_days: u64,
    #[case] days_left: u64,
    #[case] warns: bool,
) {
    let certificates = Certificates::ending(lifetime_days, days_left);
    let server = Server::with().persistent().tls(&certificates, "no").start();
    let url = server.tls_url();
    let client = certificates.client();
    let ca = format!("--tls-ca {}", certificates.ca().display());
    let mutual_tls = format!(
        "{ca} --tls-cert {} --tls-key {}",
        client.cert.display(),
        client.key.display()
    );

    for (options, owner) in [(ca, url.as_str()), (mutual_tls, "--tls-cert")] {
        let report = doctor(&url, &options);

        report.expect_code(i32::from(warns));
        let warning = format!("the certificate of {owner} expires in {days_left}d");
        assert_eq!(report.stdout.contains(&warning), warns, "{report}");
    }
}

/// The serial number precedes the validity period, so a search for the first date would find it.
/// The certificate really expires in 36 hours.
#[test]
fn a_serial_number_that_looks_like_a_date_does_not_hide_the_expiry() {
    let certificates = Certificates::changed(|params| {
        // These bytes are the DER encoding of 1 January 2020.
        params.serial_number = Some(b"\x17\x0d200101000000Z".to_vec().into());
        let now = rcgen::date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed().unwrap();
        params.not_after = now + Duration::from_hours(36);
    });
    let server = Server::with().persistent().tls(&certificates, "no").start();

    let options = format!("--json --tls-ca {}", certificates.ca().display());
    let report = doctor(&server.tls_url(), &options);

    finding(&report, "certificate")
        .expect_level("warning")
        .expect_in_text(" 1d");
}
