//! The way of a request from either version of HTTP to a fast path or to the router.

use std::future::ready;
use std::rc::Rc;

use actix_http::{Request, Response};
use actix_service::{
    IntoServiceFactory, Service, ServiceFactory, ServiceFactoryExt, apply_fn_factory,
};
use actix_web::body::BoxBody;
use actix_web::dev::AppConfig;
use actix_web::middleware::from_fn;
use actix_web::{App, Error, HttpResponse};
use futures_util::{FutureExt, TryFutureExt};

use crate::accept::unread_bodies::{SharedBody, after_body};
use crate::browsers::hosts;
use crate::etcd::{Api, json};
use crate::http::{FastPath, Web, middleware};
use crate::routes::{Address, Parts, Routes, configure};

/// What makes a listener's routes for one worker.
pub(crate) trait Routing:
    ServiceFactory<
        Request,
        Config = AppConfig,
        Response = Response<BoxBody>,
        Error = HttpResponse,
        InitError = (),
        Service: Service<Request, Future: 'static> + 'static,
        Future: 'static,
    > + 'static
{
}

impl<T> Routing for T where
    T: ServiceFactory<
            Request,
            Config = AppConfig,
            Response = Response<BoxBody>,
            Error = HttpResponse,
            InitError = (),
            Service: Service<Request, Future: 'static> + 'static,
            Future: 'static,
        > + 'static
{
}

pub(crate) fn app(parts: &Parts, web: Web, api: Rc<Api>, address: Address) -> impl Routing + use<> {
    let enabled = &parts.settings.web;
    let routes = Routes {
        address,
        keys: enabled.http,
        page: enabled.page,
        etcd: enabled.etcd,
        json: enabled.etcd_json,
    };
    let for_clients = address.is_for_clients();
    let calls = (routes.json && for_clients).then(|| json::FastPath(Rc::clone(&api)));
    let keys =
        (routes.keys && address == Address::Clients).then(|| FastPath::new(&web, &parts.settings));
    let only_hosts = if for_clients { enabled.only_hosts.clone() } else { Vec::new() };
    let app = App::new()
        .wrap(from_fn(middleware))
        .configure(|config| configure(config, parts, web, api))
        .service(routes)
        .into_factory()
        .map_err(|error: Error| error.error_response());
    let app = apply_fn_factory(app, move |mut request: Request, app| {
        if let Some(refusal) = hosts::refusal(&request, &only_hosts) {
            return ready(refusal).boxed_local().map(Ok).left_future();
        }
        if let Some(response) = calls.as_ref().and_then(|calls| calls.serve(&mut request)) {
            return response.map(Ok).left_future();
        }
        if let Some(keys) = &keys {
            match keys.serve(request) {
                Ok(response) => return response.map(Ok).left_future(),
                Err(unserved) => request = unserved,
            }
        }
        Service::call(app, request).map_ok(Response::<BoxBody>::from).right_future()
    });
    discarding_bodies(app)
}

fn discarding_bodies<A: Routing>(app: A) -> impl Routing + use<A> {
    apply_fn_factory(app, |mut request: Request, app: &A::Service| {
        let body = SharedBody::of(&mut request);
        Service::call(app, request).and_then(|response| after_body(body, response).map(Ok))
    })
}
