//! In recorded output, a value beside a secret's name is masked, and the text around it stays readable.
//!
//! Unless a test says otherwise, the job reads its secrets from a file, so tasklock doesn't know them.

use rstest::rstest;

use crate::support::rights::needs_tools;
use crate::support::rng::Rng;
use crate::support::{Host, LockFiles, Redis, Store};

const NAMES: &[&str] = &[
    "PGPASSWORD",
    "MYSQL_PWD",
    "api_key",
    "accessToken",
    "db.pass",
    "X-Amz-Signature",
];
const BARE_NAMES: &[&str] = &["key", "pass", "auth", "sig", "PWD"];
const HARMLESS_NAMES: &[&str] = &[
    "user",
    "bypass",
    "MONKEY",
    "issueKey",
    "OLDPWD",
    "token_count",
];

/// The form of a line, in which « and » surround what has to be masked, and the characters that a value
/// may contain in that form, apart from [`ANYWHERE`].
type Form = (&'static str, &'static str);

const ANYWHERE: &str = "aZ7é密/+%$!*(_-";

const ASSIGNMENTS: &[Form] = &[
    ("NAME=«VALUE»", "&;|<>)=#?'\"\\"),
    ("can't log in with NAME=«VALUE», and won't retry", "&;)="),
    ("connect(host=db, NAME=«'VALUE'») failed", " \","),
    ("export NAME=«'VALUE'\"'\"'VALUE'»", " &;"),
    (r#"declare -x NAME=«"VALUE\" VALUE"»"#, " ';"),
    (r"declare -x NAME=«$'VALUE\' VALUE'»", " \""),
    (r"ran NAME=«VALUE\ VALUE»; it failed", ""),
    ("+ NAME=«VALUE»", " &;'\""),
    ("++ export LANG=C NAME=«VALUE»", " &;'\""),
    ("+ docker run -e NAME=«VALUE» db", "&;="),
    (r"+ docker run -e 'NAME=«VALUE'\'' VALUE»' db", " &;"),
    (r"+ ssh db 'env NAME=«'\''VALUE'\''» dump' now", " &;"),
    (r#"ran ["env", "NAME=«VALUE»", "dump"]"#, " &;'"),
    (r#"{"msg":"sent NAME=«VALUE»","error":"db_down"}"#, "&;"),
    (r#"{"msg":"ran NAME=«\"VALUE\"» twice","status":1}"#, " &;"),
];

const URLS: &[Form] = &[
    ("no reply for url: /v1/a?NAME=«VALUE» (timeout)", "=;#"),
    ("GET api.test/a?id=7&NAME=«VALUE»&page[size]=2 503", "&;"),
    (r#""/a?id=7\u0026NAME=«VALUE»\u0026page=2" 503"#, "="),
    (r#"<a href="/a?id=7&amp;NAME=«VALUE»">retry</a>"#, "="),
    (
        r#"{"url":"http://h/a?NAME=«VALUE»","error":"db_down;#1"}"#,
        "&;#'",
    ),
    (
        r#"{"msg":"GET https:\/\/h\/?NAME=«VALUE\",VALUE»","status":503}"#,
        "",
    ),
    (
        r#"+ curl -d '{"url":"http://h/?NAME=«VALUE»","id":7}' h"#,
        "&",
    ),
    ("('http://h/a?NAME=«VALUE'aVALUE»',503)", "&"),
];

/// Returns what `tasklock logs` shows, without its header, after a job has printed `text` and failed.
fn recorded(text: &str) -> String {
    let host = Host::new(LockFiles);
    host.work.write("text", text);
    let job = host.tasklock("--name job --record-output");
    job.sh("cat text >&2; exit 1").run().expect_code(1);

    let logs = host.tasklock("logs job").run().stdout;
    logs.split_once("==\n").unwrap().1.trim_end().to_owned()
}

/// Expects that exactly the parts of `marked` between « and » are masked.
#[track_caller]
fn expect_masked(marked: &str) {
    let readable = Vec::from_iter(marked.split(['«', '»']).step_by(2));
    let expected = readable.join("…");

    let recorded = recorded(&marked.replace(['«', '»'], ""));

    for ((recorded, expected), marked) in recorded.lines().zip(expected.lines()).zip(marked.lines())
    {
        assert_eq!(recorded, expected, "for {marked}");
    }
    assert_eq!(recorded, expected);
}

/// Generates no more lines than a run saves.
fn generate(seed: u64, forms: &[Form], names: &[&str]) -> String {
    let mut rng = Rng::new(seed, 0);
    let lines = forms.iter().cycle().take(120).map(|(form, special)| {
        let characters = Vec::from_iter(ANYWHERE.chars().chain(special.chars()));
        let length = rng.below(12);
        let middle = String::from_iter((0..length).map(|_| rng.pick(&characters)));
        let name = *rng.pick(names);
        form.replace("NAME", name)
            .replace("VALUE", &format!("v{middle}9"))
    });
    Vec::from_iter(lines).join("\n")
}

#[rstest]
#[case::assignments(ASSIGNMENTS, NAMES)]
#[case::urls(URLS, NAMES)]
#[case::bare_names_in_urls(URLS, BARE_NAMES)]
fn a_generated_line_loses_its_secret_and_nothing_else(
    #[case] forms: &[Form],
    #[case] names: &[&str],
) {
    for seed in 0..5 {
        expect_masked(&generate(seed, forms, names));
    }
}

#[rstest]
#[case::assignments(ASSIGNMENTS, HARMLESS_NAMES)]
#[case::urls(URLS, HARMLESS_NAMES)]
#[case::bare_names_outside_urls(ASSIGNMENTS, BARE_NAMES)]
fn a_generated_line_without_a_secret_is_unchanged(#[case] forms: &[Form], #[case] names: &[&str]) {
    for seed in 0..5 {
        expect_masked(&generate(seed, forms, names).replace(['«', '»'], ""));
    }
}

#[rstest]
#[case::empty_value("PGPASSWORD= is empty")]
#[case::option("+ LANG=C dump --pass=«pw» shop")]
#[case::odbc("Server=db;PWD=«p;w»;key=42 refused")]
#[case::odbc_with_spaces("Server=db; Pwd=«pw»; key=42 refused")]
#[case::sudo("TTY=pts/0 ; PWD=/root ; USER=app")]
#[case::adjacent_strings(r#"curl 'https://h/?token=«'"abc"»"#)]
#[case::traced_json("+ GCP_KEY=«{»\n  «\"private_key\": \"abc\"»\n}\ndisk is full")]
#[case::key_after_json(
    "+ export A_TOKEN=«{x} B_KEY=-----BEGIN KEY-----»\n«MIIEvQIBADAN»\n-----END KEY-----"
)]
#[case::complete_json("+ GCP_KEY=«{}»\ndisk is full\n}")]
#[case::message(r#"{"error":"token=«abc» has expired"}"#)]
#[case::login_in_json(r#"{"db":"postgres://app:«p@w»@db/x","error":"down","who":"root@web1"}"#)]
#[case::oracle_in_json(r#"{"db":"jdbc:oracle:thin:app/«pw»@db","who":"root@web1"}"#)]
#[case::enclosing_quote_in_a_login("at 'postgres://app:«p',w»@db/x'")]
#[case::several_lines("export API_KEY=«'first line»\n«second line»\n«third line»'\ndisk is full")]
#[case::unclosed_quote("sent token=«'abc def»\ndisk is full\ncannot write 'dump'")]
#[case::closing_quote("+ grep 'TOKEN=' env\ndisk is full\nsee the admins' page")]
#[case::closing_quote_in_a_pipeline("+ grep 'TOKEN=' .env | tr -d ' '")]
#[case::closing_quote_before_a_redirection("grep 'TOKEN='<.env || echo 'no token'")]
#[case::closing_quote_in_a_list(r#"ran ['grep', 'TOKEN=', '.env'] and ["grep","TOKEN=",".env"]"#)]
#[case::list_with_an_empty_value("['db', '--prefix=', '.', '--password=«a b c»'] failed")]
#[case::empty_string_after_a_name("line.replace('TOKEN=', ''): expected 'TOKEN=', got ''")]
#[case::password_before_an_operator("Command 'db --password=«'>k9Tq2'|gzip»' failed")]
fn a_value_ends_where_its_syntax_says(#[case] marked: &str) {
    expect_masked(marked);
}

#[rstest]
fn a_redis_login_without_a_colon_is_a_password(
    #[values("redis", "REDISS", "valkey", "valkeys+cluster", "redis-sentinel")] scheme: &str,
) {
    let forms: &[Form] = &[
        ("NAME://«VALUE»@cache", "=@#?"),
        ("REDIS_URL=NAME://«VALUE»@cache:6379/2", "=@#?'"),
        ("+ redis-cli -u NAME://«VALUE»@[::1]:6379 ping", "=@#?<>"),
        (r"+ redis-cli -u 'NAME://«VALUE'\''VALUE»@cache' ping", "&;"),
        (
            "no reply from NAME://«VALUE»@cache:$PORT for root@web1",
            "=",
        ),
        (r#"{"dsn":"NAME:\/\/«VALUE»@cache","by":"root@web1"}"#, "="),
        (
            "tried ['NAME://«VALUE»@a','NAME://«VALUE»@b','me@web1']",
            "=",
        ),
    ];

    expect_masked(&generate(0, forms, &[scheme]));
}

#[test]
fn a_login_before_symfonys_list_of_hosts_is_masked() {
    expect_masked(
        "REDIS_URL=redis:«p/w»@?host[a:26379]&host[b:26379]&redis_sentinel=main
at 'rediss:«default:p@w»@?host[a]&redis_cluster=1' for root@web1
at redis://«pw»@?host[a]
at redis://app:«pw»@?host[a]",
    );
}

/// The first `@` may also be part of a user name, with the password after it.
#[rstest]
#[case("at redis://«me»@mail.test:«pw»@cache")]
#[case("at 'redis://«me»@mail.test:«p',w»@cache'")]
#[case("redis://«me»@mail.test:«12 pw»@cache")]
fn a_password_after_an_email_address_is_masked_too(#[case] marked: &str) {
    expect_masked(marked);
}

#[test]
fn a_user_name_that_cannot_be_a_password_stays_readable() {
    expect_masked(
        "at ssh://git@host/app and postgres://app@db/shop
at redis://app:«pw»@cache
redis://cache was flushed by root@web1
tried ['redis://cache','root@web1']
at redis://cache:6379/0?client_name=cron@web1
at redis://@cache
at unix:///run/redis@main.sock
pulled redis:7@sha256:abc
redis: who is root@?
at ssh://git@redis.test/valkey",
    );
}

/// Python puts a failed shell command in quotes without escaping the quotes in that command.
#[test]
fn a_quoted_password_in_a_quoted_command_may_start_with_any_punctuation() {
    let punctuation = ('!'..='~').filter(|c| c.is_ascii_punctuation() && *c != '\'');
    let starts = punctuation.flat_map(|c| [format!("{c}"), format!("{c},")]);
    let lines = starts.flat_map(|start| {
        [
            format!("Command 'tool --password=«'{start}k9Tq2»' shop' failed"),
            format!("Command 'tool --password=«'{start}k9 Tq2!'»' failed"),
        ]
    });

    expect_masked(&Vec::from_iter(lines).join("\n"));
}

#[rstest]
#[case::lock_files(LockFiles)]
#[ignore = "slow"]
#[case::redis(Redis)]
fn a_script_that_traces_and_exports_its_env_file_shows_no_secret(
    #[case] store: Store,
    #[values("sh", "bash", "zsh")] shell: &str,
) {
    needs_tools!(shell);
    let host = Host::new(store);
    host.work.write(
        "env",
        "export SSH_KEY='-----BEGIN KEY-----\nhunter2hunter2\n-----END KEY-----'
        export DB_HOST=db1
        export API_TOKEN=\"it's a hunter2; (hunter2)\"
        PGPASSWORD='a hunter2'",
    );
    let job = host.tasklock("--name job --record-output --notify");
    let job = job.arg("printenv TASKLOCK_MESSAGE TASKLOCK_OUTPUT >sent");
    let script = "set -x; . ./env; export -p >&2; DB_PASS=$PGPASSWORD false";

    let run = job.args([shell, "-c", script]).run();

    run.expect_code(1).expect_in_stderr("hunter2");
    let sent = host.work.read("sent");
    assert!(
        sent.contains("DB_PASS=…") && !sent.contains("hunter2"),
        "{sent}"
    );
    let logs = host.tasklock("logs job").run();
    logs.expect_in_stdout("DB_HOST=db1")
        .expect_not_printed("hunter2");
    host.tasklock("history job --json")
        .run()
        .expect_not_printed("hunter2");
}

/// tasklock knows these values from the command line, so it masks them even without their name.
#[rstest]
#[case::double_quotes(r#"env "PGPASSWORD=a hunter2" ./job >out"#)]
#[case::single_quotes("env 'PGPASSWORD=a;hunter2' ./job >out")]
#[case::end_of_a_command(r#"eval "export PGPASSWORD=hunter2" && ./job"#)]
fn an_assignment_inside_quotes_in_the_text_of_c_is_masked(#[case] text: &str) {
    let host = Host::new(LockFiles);
    host.work.program(
        "job",
        "#!/bin/sh\necho \"login $PGPASSWORD refused\" >&2; exit 1",
    );

    host.tasklock("--name job --record-output -c")
        .arg(text)
        .run()
        .expect_code(1);

    host.tasklock("logs job")
        .run()
        .expect_in_stdout("login … refused");
}

#[test]
fn each_of_many_similar_secrets_in_an_argument_is_masked() {
    let host = Host::new(LockFiles);
    let urls = String::from_iter((0..500).map(|number| format!("/a?token=hunter{number}&id=7,")));
    let job = host.tasklock("--name job --record-output");

    let job = job.sh("echo hunter0 hunter25 hunter499 hunter77x hunters >&2; exit 1");
    job.arg(&urls).run().expect_code(1);

    host.tasklock("logs job")
        .run()
        .expect_in_stdout("\n… … … …x hunters\n");
}

#[test]
fn each_of_many_urls_in_one_word_is_masked() {
    expect_masked(&r#""ftp://app:«pw»@h","http://h/","#.repeat(50));
}

#[test]
fn a_bare_name_inside_quotes_in_the_text_of_c_names_a_secret() {
    let host = Host::new(LockFiles);
    let text = r#"true -e "PASS=hunter22"; echo login hunter22 refused >&2; false"#;

    host.tasklock("--name job --record-output -c")
        .arg(text)
        .run()
        .expect_code(1);

    host.tasklock("logs job")
        .run()
        .expect_in_stdout("login … refused");
}
