//! Keeps the client of each recent user, so that a page need not connect to every broker again.

use crate::App;
use crate::error::Result;
use crate::login::Identity;
use ottla_admin::mirror::Trend;
use ottla_client::{Admin, ClientOptions};
use ottla_types::security::Principal;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::Instant;

const MAX_CLIENTS: usize = 16;
/// A user whose quota delays each request must leave room for the others.
const REQUESTS_OF_USER: usize = 4;
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
pub const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub struct UserClient {
    pub admin: Admin,
    pub patient: OnceCell<Admin>,
    /// The estimates for the mirrors, from the reports that this user may see.
    pub trends: RefCell<BTreeMap<String, Trend>>,
    pub requests: Arc<Semaphore>,
    used_at: Cell<Instant>,
}

#[derive(Default)]
pub struct Clients(RefCell<BTreeMap<(Principal, IpAddr), Rc<UserClient>>>);

impl App {
    /// Opens a client with connections of its own.
    pub async fn connect(&self, who: &Identity, request_timeout: Duration) -> Result<Admin> {
        let options = ClientOptions {
            client_id: ottla_access::gateway::CLIENT_ID.to_owned(),
            connect_timeout: Duration::from_secs(3),
            request_timeout,
            retry_timeout: request_timeout / 2,
            ..ClientOptions::default()
        };
        Ok(Admin::new(self.gateway.connect(who.principal.clone(), who.peer, options).await?))
    }

    /// Makes the user's next request open a new client.
    pub fn forget_client(&self, who: &Identity) {
        self.clients.0.borrow_mut().remove(&(who.principal.clone(), who.peer.ip()));
    }

    pub async fn client_of(self: &Rc<Self>, who: &Identity) -> Result<Rc<UserClient>> {
        let key = (who.principal.clone(), who.peer.ip());
        if let Some(known) = self.clients.0.borrow().get(&key) {
            known.used_at.set(Instant::now());
            return Ok(known.clone());
        }
        let admin = self.connect(who, REQUEST_TIMEOUT).await?;
        let client = Rc::new(UserClient {
            admin,
            patient: OnceCell::new(),
            requests: Semaphore::new(REQUESTS_OF_USER).into(),
            trends: RefCell::default(),
            used_at: Cell::new(Instant::now()),
        });
        let mut all = self.clients.0.borrow_mut();
        if all.len() < MAX_CLIENTS && !all.contains_key(&key) {
            all.insert(key.clone(), client.clone());
            let (app, client) = (self.clone(), Rc::downgrade(&client));
            tokio::task::spawn_local(async move {
                while let Some(idle_at) = client.upgrade().map(|client| client.used_at.get() + IDLE_TIMEOUT) {
                    if idle_at <= Instant::now() {
                        app.clients.0.borrow_mut().remove(&key);
                        return;
                    }
                    tokio::time::sleep_until(idle_at).await;
                }
            });
        }
        Ok(client)
    }
}
