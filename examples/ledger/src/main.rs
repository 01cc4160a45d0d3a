//! A ledger behind HTTP. Any number of copies may run: no account is overdrawn, and no payment is
//! made twice.

use std::collections::BTreeMap;

use actix_web::http::StatusCode;
use actix_web::middleware::from_fn;
use actix_web::web::{self, Data, Json, Path};
use actix_web::{App, HttpResponse, HttpServer};
use quorate_client::{Builder, Expect, Store, Txn};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::failure::Failure;
use crate::settings::Settings;

mod failure;
mod settings;
mod telemetry;

const ACCOUNTS: &str = "account/";

struct Ledger {
    store: Store,
    settings: watch::Receiver<Option<Settings>>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Payment {
    from: String,
    to: String,
    amount: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    Paid,
    TooLittleMoney,
    AboveTheLimit,
    NoSuchRecipient,
}

/// The final answer to a payment. Only the first receipt for an id is ever stored.
#[derive(Serialize, Deserialize)]
struct Receipt {
    payment: Payment,
    outcome: Outcome,
}

impl Ledger {
    fn settings(&self) -> Result<Settings, Failure> {
        self.settings.borrow().ok_or(Failure::NoSettings)
    }

    async fn pay(&self, key: &str, payment: &Payment) -> Result<Receipt, Failure> {
        let receipt = |outcome| Receipt { payment: payment.clone(), outcome };
        let mut refusal = Outcome::AboveTheLimit;
        if payment.amount <= self.settings()?.largest_payment {
            let from = format!("{ACCOUNTS}{}", payment.from);
            let to = format!("{ACCOUNTS}{}", payment.to);
            let amount = i64::from(payment.amount);
            let paid = receipt(Outcome::Paid);
            let credit = Txn::new().if_absent(key).if_exists(&to).increment(&to, amount);
            let credit = credit.put(key, serde_json::to_vec(&paid)?);
            let spent = self.store.spend(from, amount, credit).await?;
            if spent.succeeded {
                return Ok(paid);
            }
            refusal =
                if spent.is_short { Outcome::TooLittleMoney } else { Outcome::NoSuchRecipient };
        }
        // An earlier attempt may have paid, or may still be on its way. So a refusal needs a
        // receipt too, and whichever is stored first is the answer.
        let refused = serde_json::to_vec(&receipt(refusal))?;
        let first = self.store.put_if(key, Expect::Absent, refused).await?.entry;
        Ok(serde_json::from_slice(&first.expect("the receipt is new or was there").value)?)
    }
}

type Answer = Result<HttpResponse, Failure>;

async fn put_payment(ledger: Data<Ledger>, id: Path<String>, payment: Json<Payment>) -> Answer {
    let receipt = ledger.pay(&format!("payment/{id}"), &payment).await?;
    let status = match receipt.outcome {
        _ if receipt.payment != *payment => StatusCode::CONFLICT,
        Outcome::Paid => StatusCode::OK,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    };
    Ok(HttpResponse::build(status).json(receipt))
}

async fn get_payment(ledger: Data<Ledger>, id: Path<String>) -> Answer {
    Ok(match ledger.store.get_json::<Receipt>(format!("payment/{id}")).await? {
        Some(receipt) => HttpResponse::Ok().json(receipt),
        None => HttpResponse::NotFound().finish(),
    })
}

async fn open_account(ledger: Data<Ledger>, name: Path<String>, balance: Json<u32>) -> Answer {
    let key = format!("{ACCOUNTS}{name}");
    let is_new = ledger.store.put_if(key, Expect::Absent, balance.to_string()).await?.swapped;
    Ok(HttpResponse::new(if is_new { StatusCode::CREATED } else { StatusCode::CONFLICT }))
}

/// A scan reads at one revision, so the balances add up even while payments are made.
async fn get_balances(ledger: Data<Ledger>) -> Answer {
    let mut balances = BTreeMap::new();
    for account in ledger.store.scan(ACCOUNTS).all().await? {
        let name = String::from_utf8_lossy(&account.key[ACCOUNTS.len()..]).into_owned();
        balances.insert(name, account.number());
    }
    Ok(HttpResponse::Ok().json(balances))
}

async fn get_settings(ledger: Data<Ledger>) -> Answer {
    Ok(HttpResponse::Ok().json(ledger.settings()?))
}

async fn put_settings(ledger: Data<Ledger>, new: Json<Settings>) -> Answer {
    ledger.store.put_json(settings::KEY, &*new).await?;
    Ok(HttpResponse::NoContent().finish())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    env_logger::init_from_env(env_logger::Env::new().default_filter_or("warn"));
    let telemetry = telemetry::start()?;
    // Unlike `connect`, `start` does not wait for the cluster.
    let client = Builder::from_env().start()?;
    let ledger = Data::new(Ledger { store: client.store(), settings: settings::follow(&client) });
    let app = move || {
        App::new()
            .app_data(ledger.clone())
            .wrap(from_fn(telemetry::in_span))
            .service(web::resource("/accounts").get(get_balances))
            .service(web::resource("/accounts/{name}").put(open_account))
            .service(web::resource("/payments/{id}").get(get_payment).put(put_payment))
            .service(web::resource("/settings").get(get_settings).put(put_settings))
    };

    // By itself, actix-web finishes the running requests only after SIGTERM.
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let asked_to_stop = async move {
        tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
    };
    let address = std::env::var("LEDGER_ADDRESS").unwrap_or_else(|_| "127.0.0.1:8000".to_owned());
    HttpServer::new(app).shutdown_signal(asked_to_stop).bind(address)?.run().await?;

    if let Err(error) = client.close().await {
        log::warn!("the session will expire by itself: {error}");
    }
    if let Some(Err(error)) = telemetry.map(|provider| provider.shutdown()) {
        log::warn!("spans were lost: {error}");
    }
    Ok(())
}
