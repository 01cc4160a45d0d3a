//! Tests of S3 against a scripted server on loopback. Amazon's addresses are only computed.

mod proxies;
mod requests;
mod settings;
mod signatures;

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use quorate_sync::Mutex;
use tempfile::TempDir;

use super::aws_settings::Environment;
use super::bucket::Bucket;

const KEYS: &str = "AWS_ACCESS_KEY_ID=fixed-key AWS_SECRET_ACCESS_KEY=fixed-secret";
const EMPTY_LIST: &str = "<ListBucketResult/>";

/// A home with this `~/.aws/config`. `variables` is `NAME=VALUE NAME=VALUE`.
fn home(variables: &str, config: &str) -> (TempDir, Environment) {
    let dir = tempfile::tempdir().unwrap();
    let placed = |text: &str| text.replace("$HOME", dir.path().to_str().unwrap());
    std::fs::create_dir(dir.path().join(".aws")).unwrap();
    std::fs::write(dir.path().join(".aws/config"), placed(config)).unwrap();
    let variables = variables.split(' ').filter_map(|it| it.split_once('='));
    let variables = variables.map(|(name, value)| (name.to_owned(), placed(value))).collect();
    let environment = Environment { variables, home: Some(dir.path().to_owned()) };
    (dir, environment)
}

#[derive(Clone)]
struct Seen {
    connection: usize,
    head: String,
    body: String,
}

/// A server that refuses every request without a right signature, unless it has a web identity.
struct Mock {
    url: String,
    seen: Arc<Mutex<Vec<Seen>>>,
}

impl Mock {
    fn start(answer: impl Fn(&Seen) -> (u16, String) + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let seen = Arc::new(Mutex::new(Vec::new()));
        let all = Arc::clone(&seen);
        let answer = Arc::new(move |request: &Seen| {
            all.lock().push(request.clone());
            let has_identity = request.body.contains("WebIdentityToken=");
            match has_identity || signatures::is_signed(request) == Some(true) {
                true => answer(request),
                false => (403, error("SignatureDoesNotMatch")),
            }
        });
        std::thread::spawn(move || {
            for (connection, stream) in listener.incoming().flatten().enumerate() {
                let answer = Arc::clone(&answer);
                std::thread::spawn(move || serve(&stream, connection, &*answer));
            }
        });
        Self { url, seen }
    }

    /// Gives these answers in order, and then repeats the last one.
    fn script(answers: &[(u16, &str)]) -> Self {
        let answers = Mutex::new(Vec::from_iter(answers.iter().map(|it| (it.0, it.1.to_owned()))));
        Self::start(move |_| {
            let mut answers = answers.lock();
            if answers.len() > 1 { answers.remove(0) } else { answers[0].clone() }
        })
    }

    fn bucket(&self, variables: &str, config: &str) -> (TempDir, Bucket) {
        let (dir, environment) =
            home(&format!("AWS_ENDPOINT_URL={} {variables}", self.url), config);
        (dir, Bucket::at("bucket", environment).unwrap())
    }

    /// The requests whose head contains this text.
    fn seen(&self, text: &str) -> Vec<Seen> {
        self.seen.lock().iter().filter(|it| it.head.contains(text)).cloned().collect()
    }
}

fn serve(
    mut stream: &TcpStream,
    connection: usize,
    answer: &dyn Fn(&Seen) -> (u16, String),
) -> io::Result<()> {
    let mut from = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if from.read_line(&mut head)? == 0 {
                return Ok(());
            }
        }
        let length = head.lines().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
        let body = io::read_to_string(from.by_ref().take(length.unwrap_or(0)))?;
        let (status, body) = answer(&Seen { connection, head, body });
        let head = format!("HTTP/1.1 {status} X\r\netag: e\r\ncontent-length: {}", body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
    }
}

fn error(code: &str) -> String {
    format!("<Error><Code>{code}</Code></Error>")
}
