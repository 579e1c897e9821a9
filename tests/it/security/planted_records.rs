//! Writes a lock's records straight into either store, as a stranger could.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::support::Host;

/// A string that starts with this is planted as the JSON text that follows, which can then be more
/// than serde_json would write.
pub(super) const RAW: &str = "raw:";

/// Every record of a job that is overdue, with every field. The layout is that of a state file, to which
/// `output` and `waiter` are added. If `is_busy`, the lock is also paused and has a holder.
pub(super) fn lock_records(is_busy: bool) -> Value {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_millis() as u64;
    let past = now - 10 * 3_600_000;
    let until = if is_busy { now + 3_600_000 } else { past + 1 };
    let fence = (past * 1000).to_string();

    let holder = json!({
        "id": "0123456789abcdef", "who": "root@web1", "pid": 4_000_000, "command": "job", "reason": "test",
        "by_token": true, "step_of": "7",
    });
    let other = json!({"id": "fedcba9876543210", "who": "root@web2"});
    let tally = json!({"others": 1, "first": past, "last": past});
    let sequence = json!({"source": "ci", "number": 1});

    let slot = json!({
        "slot": 0, "token": "planted-token", "fence": fence, "since": past, "waited": 1, "ttl": 3_600_000,
        "ends": if is_busy { until } else { 0 }, "closed_until": past, "holder": holder, "stop": "ann@web2",
        "successor": other, "skips": 1, "skip_tally": tally, "slots": 1, "uid": 0,
        "wakes": false, "has_failed": false, "is_reported": false, "reserved_for": is_busy.then_some("7"),
        "reserved_until": past, "nested_in": fence, "blocked": 1, "blocked_at": past,
        "blocked_who": "root@web2", "schedule": {"period": 1000, "since": past},
    });
    let run = json!({
        "slot": 0, "fence": fence, "started": past, "ms": 1, "waited": 1, "outcome": {"exit": 1},
        "is_neutral": false, "failures": 1, "recovered_from": 1, "holder": holder, "skips": 1,
        "skip_tally": tally, "stopped_by": "ann@web2", "blocked": 1, "blocked_at": past,
        "blocked_who": "root@web2", "exit_code": 1, "last_line": "disk full", "once_key": "v1",
    });
    let once = json!({
        "succeeded": past, "key": "v1", "first": past, "attempts": 1, "failed": past, "failed_before": past,
        "pending": {"step_of": "7", "started": past}, "scheduled": true,
    });
    let schedule = json!({
        "cron": "0 * * * *", "zone": "UTC", "zone_rule": "UTC0", "period": 1000, "late_after": 1000,
        "since": past, "done_at": past, "settled_until": past,
    });
    let participant = json!({
        "who": "root@web2", "id": "fedcba9876543210", "at": past, "before": past, "days": 3, "cause": "held",
        "by": "root@web1", "reason": "test", "reserved_for": "7", "waited": 1, "is_retired": false,
    });
    let pause = json!({
        "until": until, "since": past, "who": "ann@web2", "reason": "test",
        "other": {"until": until, "since": past, "who": "bob@web2"},
    });
    let report = json!({"at": past, "until": until, "sender": "a", "since": past, "symptom": "b", "marker": "c"});
    let output = json!({
        "fence": fence, "who": "root@web1", "saved_at": past, "written_at": past, "outcome": {"exit": 1},
        "is_stderr_only": true, "is_cut": true, "text": "disk full",
    });
    let waiter = json!({
        "holder": other, "came": past, "since": past, "expires": until, "sequence": sequence, "once_key": "v2",
        "wait_limit": 1000, "polls": true, "absent_since": past,
    });

    json!({
        "slots": {"0": slot}, "ended": [run], "once": once, "schedule": schedule, "pause": pause,
        "last_pause": {"until": past, "since": past}, "participants": {"root@web2": participant},
        "reported": {"marker": report}, "output": output, "waiter": waiter, "skip_tally": tally,
        "replaced_by": {"came": past, "holder": other, "sequence": sequence, "spares": "7", "stops": "6"},
        "sequences": {"ci": {"source": "ci", "number": 1, "holder": other, "at": past}},
        "steps": {"7": fence}, "finished": {"6": fence}, "limit": 1, "skips": 1, "runs": 1, "top": 1,
        "last_success": past, "success_started": past, "last_queued": past, "minimum_reader": 1,
        "unreported_crash": null,
    })
}

pub(super) fn plant(host: &Host, name: &str, records: &Value) {
    let output = to_json(&records["output"]);
    let Some(server) = &host.server else {
        let file = name.replace('%', "%25").replace('/', "%2F");
        let state = format!("{{\"name\":{},{}\n", json!(name), &to_json(records)[1..]);
        host.locks.write(&format!("{file}.lock"), "");
        host.locks.write(&format!("{file}.tasklock"), state);
        host.locks.write(&format!("{file}.tasklock-failed"), output);
        return;
    };

    let key = |suffix: &str| format!("{{task_lock:{name}}}:{suffix}");
    server.command(&[
        "MSET",
        &key("output:failed"),
        &output,
        &key("output:live"),
        &output,
    ]);
    server.command(&["ZADD", &key("queue"), "1", "waiter"]);
    server.command(&[
        "HSET",
        &key("waiters"),
        "waiter",
        &to_json(&records["waiter"]),
    ]);

    let mut command = vec!["HSET".to_owned(), key("state")];
    for (field, record) in records.as_object().unwrap() {
        let (field, record) = match field.as_str() {
            "slots" => ("0", &record["0"]),
            "ended" => ("run:1", &record[0]),
            "participants" => ("participant:root@web2", &record["root@web2"]),
            "last_success" => ("success", record),
            field => (field, record),
        };
        command.extend([field.to_owned(), to_json(record)]);
    }
    server.command(&Vec::from_iter(command.iter().map(String::as_str)));
}

fn to_json(value: &Value) -> String {
    match value {
        Value::String(text) if text.starts_with(RAW) => text[RAW.len()..].to_owned(),
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(to_json)).join(",")),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(key, value)| format!("\"{key}\":{}", to_json(value)));
            format!("{{{}}}", Vec::from_iter(fields).join(","))
        }
        _ => value.to_string(),
    }
}
