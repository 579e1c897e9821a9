//! Random steps of several participants who use the same lock.

use std::time::Duration;

use proptest::collection::vec;
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use tasklock::model::{Replace, RunOutcome};

pub(super) const WHO: [&str; 4] = ["a@web1", "b@web2", "c@web3", "c@web1"];

#[derive(Clone, Debug)]
pub(super) enum Step {
    /// During this time, all holders renew their leases.
    Pass(Duration),
    /// The clock is set back.
    SetBack(Duration),
    /// One of WHO starts a run, unless it already has one. With an outcome, the run finishes at once.
    Run(usize, Vec<Choice>, Option<RunOutcome>),
    /// The run finishes or stops waiting. Without an outcome, it was cancelled.
    End(usize, Option<RunOutcome>),
    /// The run's host crashes. The next step happens after its lease has expired.
    Crash(usize),
    /// `tasklock unlock` by this user, or `tasklock unlock --force` without a user.
    Stop(Option<&'static str>),
    /// `tasklock pause` by this user, or `tasklock resume` if the length is zero.
    Pause(&'static str, Duration),
    /// `tasklock release --step-of` for this pipeline.
    EndReservation(&'static str),
    Forget,
    /// `tasklock forget --host` for this participant, unless it waits.
    Retire(usize),
}

/// An option of a run.
#[derive(Clone, Debug)]
pub(super) enum Choice {
    Wait,
    Slots(u32),
    MinHold(Duration),
    OncePer(Duration),
    OnceSince(Duration),
    /// `--once-since due` for a period that began a second ago. A success is dated this much later.
    EarlyInPeriod(Duration),
    OnceKey(&'static str),
    Rerun,
    /// The cron of the participant's host has started the run for this due time.
    DueTime(&'static str),
    /// `--schedule` with this period, and `--late-after`.
    Schedule(Duration, Duration),
    Replace(Replace),
    /// The run is a step of this pipeline, and keeps the lock for the next one.
    StepOf(&'static str, Duration),
    /// The run is a build of this source, with this number.
    Sequence(&'static str, u64),
    /// The run requests the lock this long after its start.
    Late(Duration),
    /// The run is nested in the run of this participant.
    Nested(usize),
    /// `tasklock acquire`: only the token connects its requests.
    Token,
}

fn duration() -> impl Strategy<Value = Duration> {
    select(vec![1, 10, 30, 60, 100]).prop_map(Duration::from_secs)
}

fn pipeline() -> impl Strategy<Value = &'static str> {
    select(vec!["p", "q"])
}

/// Options that make most runs waiting steps or numbered builds, which `choices` produces only rarely.
fn deployment_choices() -> impl Strategy<Value = Vec<Choice>> {
    let keep = prop_oneof![1 => Just(Duration::ZERO), 2 => duration()];
    let step = (pipeline(), keep).prop_map(|(id, keep)| Choice::StepOf(id, keep));
    let sequence = (select(vec!["", "", "shop"]), 1..4u64)
        .prop_map(|(source, number)| Choice::Sequence(source, number));

    (vec(step, 1..5), vec(sequence, 0..4), choices()).prop_map(|(steps, sequences, others)| {
        [others, steps, sequences, vec![Choice::Wait; 2]].concat()
    })
}

fn choices() -> impl Strategy<Value = Vec<Choice>> {
    let schedule = prop_oneof![
        duration().prop_map(Choice::OncePer),
        duration().prop_map(Choice::OnceSince),
        select(vec![1, 10, 59])
            .prop_map(|seconds| Choice::EarlyInPeriod(Duration::from_secs(seconds))),
        select(vec!["x", "y"]).prop_map(Choice::OnceKey),
    ];
    let other = prop_oneof![
        3 => Just(Choice::Wait),
        2 => (2..5u32).prop_map(Choice::Slots),
        2 => duration().prop_map(Choice::MinHold),
        3 => Just(Choice::Rerun),
        3 => select(vec!["monday", "tuesday"]).prop_map(Choice::DueTime),
        3 => (duration(), duration()).prop_map(|(period, late)| Choice::Schedule(period, late)),
        1 => select(vec![Replace::Waiting, Replace::Running]).prop_map(Choice::Replace),
        1 => (pipeline(), duration()).prop_map(|(id, keep)| Choice::StepOf(id, keep)),
        1 => duration().prop_map(Choice::Late),
        1 => (0..WHO.len()).prop_map(Choice::Nested),
        1 => Just(Choice::Token),
    ];
    (vec(schedule, 0..4), vec(other, 0..5)).prop_map(|(schedule, other)| [schedule, other].concat())
}

/// Each run has some of the same few options, so that the runs have much to do with each other.
pub(super) fn steps() -> impl Strategy<Value = Vec<Step>> {
    prop_oneof![choices(), deployment_choices()].prop_flat_map(|choices| vec(step(choices), 1..40))
}

/// Like [`steps`], but most runs have `--slots`, and many of them wait.
pub(super) fn semaphore_steps() -> impl Strategy<Value = Vec<Step>> {
    choices().prop_flat_map(|mut choices| {
        choices.extend([2, 20, 3, 2].map(Choice::Slots));
        choices.push(Choice::Wait);
        vec(step(choices), 1..40)
    })
}

fn step(choices: Vec<Choice>) -> impl Strategy<Value = Step> {
    let count = 0..=choices.len();
    let who = || 0..WHO.len();
    let user = || select(vec!["ann@adm", "bob@adm"]);
    let outcome = select(vec![
        RunOutcome::Exit(0),
        RunOutcome::Exit(3),
        RunOutcome::Signal(15),
        RunOutcome::NotStarted,
    ]);
    prop_oneof![
        20 => (who(), subsequence(choices, count), weighted(0.6, outcome.clone()))
            .prop_map(|(who, choices, outcome)| Step::Run(who, choices, outcome)),
        10 => (who(), weighted(0.8, outcome)).prop_map(|(who, outcome)| Step::End(who, outcome)),
        4 => duration().prop_map(Step::Pass),
        1 => duration().prop_map(Step::SetBack),
        2 => who().prop_map(Step::Crash),
        2 => weighted(0.5, user()).prop_map(Step::Stop),
        2 => (user(), duration()).prop_map(|(who, length)| Step::Pause(who, length)),
        1 => user().prop_map(|who| Step::Pause(who, Duration::ZERO)),
        2 => pipeline().prop_map(Step::EndReservation),
        1 => Just(Step::Forget),
        1 => who().prop_map(Step::Retire),
    ]
}
