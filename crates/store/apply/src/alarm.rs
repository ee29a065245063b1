//! Applies alarm requests.

use proto::error::Error;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType};
use types::MemberId;

use crate::applied::{Effect, Response};
use crate::applier::Applier;
use crate::notice::Notice;

impl Applier {
    /// An unknown action returns an empty list, as in Go etcd.
    pub(crate) fn alarm(
        &mut self,
        request: &AlarmRequest,
        effects: &mut Vec<Effect>,
    ) -> Result<Response, Error> {
        let member = MemberId(request.member_id);
        let alarms = &mut self.alarms;
        let backend = &mut self.backend;
        let changed = match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Get) => return Ok(Response::Alarms(alarms.of_kind(request.alarm))),
            Ok(AlarmAction::Activate) if request.alarm != i32::from(AlarmType::None) => {
                let active = alarms.of_kind(request.alarm);
                let alarm = alarms.activate(backend, member, request.alarm);
                if !active.contains(&alarm) {
                    effects.push(Effect::Log(Box::new(Notice::AlarmRaised(alarm))));
                }
                Some(alarm)
            }
            Ok(AlarmAction::Deactivate) => {
                let disarmed = alarms.deactivate(backend, member, request.alarm);
                if let Some(alarm) = disarmed {
                    effects.push(Effect::Log(Box::new(Notice::AlarmDisarmed(alarm))));
                }
                disarmed
            }
            Ok(AlarmAction::Activate) | Err(_) => None,
        };

        let Some(alarm) = changed else { return Ok(Response::Alarms(Vec::new())) };
        effects.push(Effect::AlarmChanged(alarm));
        Ok(Response::Alarms(vec![alarm]))
    }
}
