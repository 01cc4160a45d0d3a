//! The headers that ask S3 to encrypt a new object. A bucket's policy may demand them, even if the
//! bucket encrypts by default.

use std::io;

use super::aws_settings::{Settings, invalid};
use super::s3_response::{Answer, text_of, xml};

const ALGORITHM: &str = "AWS_SERVER_SIDE_ENCRYPTION";
const KEY: &str = "AWS_SSE_KMS_KEY_ID";
pub(super) const ADVICE: &str = "If the bucket demands server-side encryption, set \
    AWS_SERVER_SIDE_ENCRYPTION, and perhaps AWS_SSE_KMS_KEY_ID, to what it demands";

#[derive(Clone, PartialEq)]
pub(super) struct ServerEncryption {
    algorithm: String,
    /// The key in KMS; empty for Amazon's own.
    key: String,
}

impl ServerEncryption {
    pub(super) fn configured(settings: &Settings<'_>) -> io::Result<Option<Self>> {
        let key = settings.get(&[KEY], &["sse_kms_key_id"]);
        let algorithm = settings.get(&[ALGORITHM], &["server_side_encryption"]);
        let Some(algorithm) = algorithm.or(key.map(|_| "aws:kms")) else { return Ok(None) };
        Self::new(algorithm, key.unwrap_or_default()).map(Some)
    }

    /// Reads the answer to `GetBucketEncryption`.
    pub(super) fn of_bucket(answer: &Answer) -> io::Result<Self> {
        xml(answer.body(), "ApplyServerSideEncryptionByDefault", |it| {
            Self::new(text_of(it, "SSEAlgorithm").trim(), text_of(it, "KMSMasterKeyID").trim())
        })?
    }

    fn new(algorithm: &str, key: &str) -> io::Result<Self> {
        match algorithm {
            "AES256" if !key.is_empty() => Err(invalid(format!("{KEY} needs {ALGORITHM}=aws:kms"))),
            _ if !key.bytes().all(|byte| byte.is_ascii_graphic()) => {
                Err(invalid(format!("{KEY} is not the id, the alias or the ARN of a key")))
            }
            "AES256" | "aws:kms" | "aws:kms:dsse" => {
                Ok(Self { algorithm: algorithm.to_owned(), key: key.to_owned() })
            }
            _ => Err(invalid(format!("{ALGORITHM} must be AES256, aws:kms or aws:kms:dsse"))),
        }
    }

    pub(super) fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = [
            ("x-amz-server-side-encryption", &*self.algorithm),
            ("x-amz-server-side-encryption-aws-kms-key-id", &*self.key),
        ];
        all.into_iter().filter(|(_, value)| !value.is_empty())
    }
}
