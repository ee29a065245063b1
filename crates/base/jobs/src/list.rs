//! The list of a member's jobs, and its metrics.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use env::Clock;
use telemetry::{Kind, Registry};
use types::locked;

use crate::job::{Job, JobSpec, Shared};

/// Jobs by name. Clones share them.
#[derive(Clone)]
pub struct Jobs {
    shared: Arc<Shared>,
    by_name: Arc<Mutex<BTreeMap<&'static str, Job>>>,
}

impl Jobs {
    /// An empty list, whose jobs read `clock`.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let shared = Shared { clock, propagates_panics: AtomicBool::new(false) };
        Self { shared: Arc::new(shared), by_name: Arc::default() }
    }

    /// The job with this name, which the first call adds.
    pub fn get(&self, spec: JobSpec) -> Job {
        let mut by_name = locked(&self.by_name);
        by_name.entry(spec.name).or_insert_with(|| Job::new(spec, Arc::clone(&self.shared))).clone()
    }

    /// Adds the jobs that `other` has now. This is for those that start before their member.
    pub fn adopt(&self, other: &Self) {
        for job in other.all() {
            locked(&self.by_name).insert(job.spec().name, job);
        }
    }

    /// The jobs, sorted by name.
    #[must_use]
    pub fn all(&self) -> Vec<Job> {
        locked(&self.by_name).values().cloned().collect()
    }

    /// A sentence for each job that has panicked lately, or has not recovered from a panic. It is
    /// about the member, without its name, and may contain untrusted text.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        self.all().iter().filter_map(Job::problem).collect()
    }

    /// Stops catching panics. For the simulator, in which every panic must fail the run.
    pub fn propagate_panics(&self) {
        self.shared.propagates_panics.store(true, Ordering::Relaxed);
    }

    /// Adds the metrics. Their label is `name`, because Prometheus sets `job` itself.
    pub fn register_metrics(&self, registry: &Registry) {
        let jobs = self.clone();
        registry.collect(
            "oxetcd_job_last_success_timestamp_seconds",
            "When each periodic job last did its work or found none due. 0 before the first time.",
            Kind::Gauge,
            move |samples| {
                for job in jobs.all().iter().filter(|job| job.spec().is_periodic) {
                    let seconds = job.status().last_success.unwrap_or_default().unix_seconds();
                    samples.add("", &[("name", job.spec().name)], seconds as f64);
                }
            },
        );

        let jobs = self.clone();
        registry.collect(
            "oxetcd_job_panics_total",
            "The number of panics in each background job.",
            Kind::Counter,
            move |samples| {
                for job in jobs.all() {
                    samples.add("", &[("name", job.spec().name)], job.status().panics as f64);
                }
            },
        );
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use simenv::SimClock;

    use super::*;
    use crate::Panic;

    const HOUR: Duration = Duration::from_hours(1);

    fn panic_in(job: &Job) -> Panic {
        job.attempt_blocking::<()>(|| panic!("page {}", job.status().panics)).unwrap_err()
    }

    #[test]
    fn pause_doubles_up_to_a_minute_and_starts_again_after_a_quiet_hour() {
        let clock = SimClock::new();
        let job = Jobs::new(Arc::new(clock.clone())).get(JobSpec::periodic("scrub"));

        let pauses = [(); 8].map(|()| panic_in(&job).pause.as_secs());
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);

        clock.advance(HOUR);
        assert_eq!(panic_in(&job).pause.as_secs(), 1);
    }

    #[test]
    fn panic_is_a_problem_for_an_hour_and_until_a_periodic_job_succeeds() {
        let clock = SimClock::new();
        let jobs = Jobs::new(Arc::new(clock.clone()));
        let scrub = jobs.get(JobSpec::periodic("scrub"));
        let copy = jobs.get(JobSpec::on_demand("copy"));
        assert!(jobs.problems().is_empty());

        panic_in(&copy);
        panic_in(&scrub);
        scrub.succeeded();
        assert_eq!(jobs.problems().len(), 2);

        panic_in(&scrub);
        clock.advance(HOUR);
        let age = display::duration(HOUR);
        let problem = format!(
            "had 2 panics in its job scrub, the last {age} ago, and no success since: page 1"
        );
        assert_eq!(jobs.problems(), [problem]);

        scrub.succeeded();
        assert!(jobs.problems().is_empty());
    }

    #[test]
    fn metrics_have_the_last_success_of_periodic_jobs_and_the_panics_of_all() {
        let clock = SimClock::new();
        let jobs = Jobs::new(Arc::new(clock.clone()));
        let registry = Registry::new();
        jobs.register_metrics(&registry);
        let value = |series: &str| {
            let page = registry.render();
            page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse::<f64>().ok())
        };
        let success =
            |name| value(&format!("oxetcd_job_last_success_timestamp_seconds{{name=\"{name}\"}}"));

        let scrub = jobs.get(JobSpec::periodic("scrub"));
        panic_in(&jobs.get(JobSpec::on_demand("copy")));
        assert_eq!(success("scrub"), Some(0.0));
        assert_eq!(success("copy"), None);
        assert_eq!(value("oxetcd_job_panics_total{name=\"scrub\"}"), Some(0.0));
        assert_eq!(value("oxetcd_job_panics_total{name=\"copy\"}"), Some(1.0));

        clock.advance(HOUR);
        scrub.succeeded();
        assert_eq!(success("scrub"), Some(clock.wall().unix_seconds() as f64));
    }

    #[test]
    #[should_panic(expected = "reaches the caller")]
    fn panics_can_be_propagated() {
        let jobs = Jobs::new(Arc::new(SimClock::new()));
        let job = jobs.get(JobSpec::on_demand("copy"));
        jobs.propagate_panics();
        let _ = job.attempt_blocking::<()>(|| panic!("reaches the caller"));
    }
}
