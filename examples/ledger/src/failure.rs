//! Why a request has no answer, and whether the caller should repeat it.

use actix_web::ResponseError;
use actix_web::http::StatusCode;
use quorate_client::{Error, JsonError};

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error("no valid settings have been read yet")]
    NoSettings,
    #[error(transparent)]
    Cluster(#[from] Error),
    #[error(transparent)]
    Stored(#[from] JsonError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

impl ResponseError for Failure {
    fn status_code(&self) -> StatusCode {
        let may_repeat = match self {
            Self::NoSettings => true,
            // Every request of this service is safe to repeat, even after an unknown outcome.
            Self::Cluster(error) | Self::Stored(JsonError::Client(error)) => {
                error.may_retry() || !error.is_certain()
            }
            Self::Stored(_) | Self::Json(_) => false,
        };
        if may_repeat { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::INTERNAL_SERVER_ERROR }
    }
}
