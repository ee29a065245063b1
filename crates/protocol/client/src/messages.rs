//! The protobuf messages and enums that the methods of [`Client`](crate::Client) take and return.

pub use bytes::Bytes;
pub use proto::authpb::Permission;
pub use proto::authpb::permission::Type as PermissionType;
pub use proto::etcdserverpb::compare::CompareResult;
pub use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
pub use proto::etcdserverpb::{
    AlarmMember, AlarmResponse, AlarmType, AuthDisableResponse, AuthEnableResponse,
    AuthRoleAddResponse, AuthRoleDeleteResponse, AuthRoleGetResponse,
    AuthRoleGrantPermissionResponse, AuthRoleListResponse, AuthRoleRevokePermissionResponse,
    AuthStatusResponse, AuthUserAddResponse, AuthUserChangePasswordResponse,
    AuthUserDeleteResponse, AuthUserGetResponse, AuthUserGrantRoleResponse, AuthUserListResponse,
    AuthUserRevokeRoleResponse, CompactionResponse, DefragmentResponse, DeleteRangeResponse,
    DowngradeInfo, DowngradeResponse, HashKvResponse, LeaseGrantResponse, LeaseKeepAliveResponse,
    LeaseLeasesResponse, LeaseRevokeResponse, LeaseStatus, LeaseTimeToLiveResponse, Member,
    MemberAddResponse, MemberListResponse, MemberPromoteResponse, MemberRemoveResponse,
    MemberUpdateResponse, MoveLeaderResponse, PutResponse, RangeResponse, RequestOp,
    ResponseHeader, ResponseOp, SnapshotResponse, StatusResponse, TxnResponse, WatchResponse,
};
pub use proto::mvccpb::event::EventType;
pub use proto::mvccpb::{Event, KeyValue};
pub use proto::oxetcd::v1 as inspect;
