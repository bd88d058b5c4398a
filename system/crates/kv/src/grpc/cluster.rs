//! `Cluster`: status and membership over gRPC.

use std::sync::Arc;

use tonic::{Request, Response, Status};

use super::{
    proto::{
        AddMemberRequest, Member, MembersResponse, RemoveMemberRequest, StatusRequest, StatusResponse,
        TransferLeadershipRequest, cluster_server::Cluster,
    },
    status::from_change_error,
};
use crate::{
    client::HttpClient,
    members::{ChangeError, NewMember},
    service::Kv,
};
use queuebench_raft::node;

pub(super) struct Members {
    pub(super) kv: Arc<Kv>,
    pub(super) client: HttpClient,
}

fn list(members: Vec<node::Member>) -> Vec<Member> {
    members.into_iter().map(|m| Member { id: m.name, url: m.url, voter: m.voter }).collect()
}

impl Members {
    fn answer(
        &self,
        changed: Result<Vec<node::Member>, ChangeError>,
    ) -> Result<Response<MembersResponse>, Status> {
        let members = changed.map_err(|error| from_change_error(&self.kv, &error))?;
        Ok(Response::new(MembersResponse { members: list(members) }))
    }
}

#[tonic::async_trait]
impl Cluster for Members {
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let status = self.kv.node().status();
        Ok(Response::new(StatusResponse {
            id: status.name,
            role: status.role.as_str().into(),
            term: status.term,
            leader: status.leader.unwrap_or_default(),
            commit_index: status.commit_index.unwrap_or(0),
            last_applied: status.last_applied.unwrap_or(0),
            last_log_index: status.last_log_index.unwrap_or(0),
            snapshot_index: status.snapshot_index.unwrap_or(0),
            members: list(status.members),
        }))
    }

    async fn add_member(
        &self,
        request: Request<AddMemberRequest>,
    ) -> Result<Response<MembersResponse>, Status> {
        let AddMemberRequest { id, url, learner } = request.into_inner();
        self.answer(self.kv.add(&NewMember { id, url, learner }, &self.client).await)
    }

    async fn remove_member(
        &self,
        request: Request<RemoveMemberRequest>,
    ) -> Result<Response<MembersResponse>, Status> {
        self.answer(self.kv.remove(&request.into_inner().id).await)
    }

    async fn transfer_leadership(
        &self,
        request: Request<TransferLeadershipRequest>,
    ) -> Result<Response<MembersResponse>, Status> {
        self.answer(self.kv.transfer(&request.into_inner().to).await)
    }
}
