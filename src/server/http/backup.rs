//! Serves the whole state as a backup. A download holds its permits and its copy of the state until
//! the last byte is sent. If the client stops reading, the connection times out and frees both.

use std::sync::Arc;

use actix_web::http::header::CONTENT_TYPE;
use actix_web::{HttpRequest, HttpResponse, web};
use quorate_actors::messages::{Question, Read};
use quorate_core::kv::backup::Writer;
use quorate_core::wire::client::{Admin, ErrorCode, Failure, KeyRange, Op, Range};
use tokio::sync::{OwnedSemaphorePermit as Place, oneshot};
use tokio::time::timeout;

use super::{ANSWER_TIME, Answer, Guest, Web, respond};

/// The most concurrent downloads. Each keeps its own copy of the state in memory.
pub(super) const MOST: usize = 2;

/// Checks that the caller may take a backup, and reserves a download slot.
async fn admitted(web: &Web, request: &HttpRequest) -> Result<(Guest, Place), Failure> {
    let guest = web.guest(request.head()).await?;
    let needed = [Op::Range(Range::of(KeyRange::all())), Op::Admin(Admin::Snapshot)];
    let refused = needed.iter().find_map(|op| guest.permit(op).err());
    guest.audit("backup", refused.as_ref());
    refused.map_or(Ok(()), Err)?;
    match Arc::clone(&web.backups).try_acquire_owned() {
        Ok(download) => Ok((guest, download)),
        Err(_) => {
            let text =
                format!("{MOST} backups are being taken from this node: retry after a pause");
            Err(Failure::new(ErrorCode::Overloaded, text))
        }
    }
}

/// The state of this node as of now, as a backup file.
pub(super) async fn backup(request: HttpRequest, web: web::Data<Web>) -> HttpResponse {
    respond(&request, web.shared.metrics.measure("backup", download(&request, &web)).await)
}

async fn download(request: &HttpRequest, web: &Web) -> Answer {
    let permits = admitted(web, request).await?;
    let (sender, state) = oneshot::channel();
    // A linearizable read: the backup has every acknowledged write, even on a follower.
    web.shared.raft.do_send(Read(vec![Question::State { reply: sender }]));
    let state = match timeout(ANSWER_TIME, state).await {
        Ok(Ok(state)) => state?,
        Ok(Err(_)) | Err(_) => {
            return Err(Failure::new(ErrorCode::Timeout, "no state within 10 s"));
        }
    };
    let view = &web.shared.view;
    let pieces = Writer::new(state, view.cluster(), view.cluster_id(), view.version());
    let pieces = pieces.map(move |piece| {
        let _held = &permits;
        Ok::<_, actix_web::Error>(piece)
    });
    let pieces = futures_util::stream::iter(pieces);
    Ok(HttpResponse::Ok()
        .insert_header((CONTENT_TYPE, "application/octet-stream"))
        .insert_header(("Content-Disposition", "attachment; filename=\"quorate.backup\""))
        .streaming(pieces))
}
