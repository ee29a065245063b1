//! Joins the members' slow requests and stalls, and selects those of a period.

use activity::{Examined, Period};
use proto::oxetcd::v1::SlowRequest;
use undo::times::Span;

use super::member::{Seen, Snapshot};

/// When a request ran, on the caller's clock. An older release gives only its own clock's time.
pub fn period_of(request: &SlowRequest, member: &Examined<'_>) -> Period {
    let by_clock = member.time(0).0.saturating_sub(request.start_unix_nanos);
    member.period(request.age_nanos.unwrap_or(by_clock), request.took_nanos)
}

/// The snapshots with the causes that all of them show, and without what lies outside `span`.
pub fn explain(snapshots: &[Snapshot], span: Span) -> Vec<Snapshot> {
    let is_inside = |Period { start, end }| {
        span.since_ms.is_none_or(|since| end.0 / 1_000_000 >= since)
            && span.until_ms.is_none_or(|until| start.0 / 1_000_000 <= until)
    };
    let all = snapshots.iter().filter_map(|snapshot| match &snapshot.seen {
        Seen::Activity(activity, _) => Some(activity.examined()),
        Seen::Go(_) | Seen::Nothing(_) => None,
    });
    let all = Vec::from_iter(all);

    let mut explained = snapshots.to_vec();
    for snapshot in &mut explained {
        let Seen::Activity(activity, _) = &mut snapshot.seen else { continue };
        let reported = activity.clone();
        let member = reported.examined();
        let response = &mut activity.response;
        response.stalls.retain(|it| is_inside(member.period(it.age_nanos, it.took_nanos)));
        response.slow_requests.retain(|it| is_inside(period_of(it, &member)));
        response.slow_requests.iter_mut().for_each(|it| it.cause = member.cause(it, &all));
    }
    explained
}
