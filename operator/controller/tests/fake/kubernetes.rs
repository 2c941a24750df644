//! A fake API server that stores objects by path. It supports get, list, patch, status updates, and deletion
//! with preconditions and finalizers. Server-side apply is treated as a merge patch.

use super::Log;
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use kube::client::Body;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

#[derive(Clone)]
pub struct FakeKubernetes {
    objects: Arc<Mutex<BTreeMap<String, Value>>>,
    log: Log,
}

impl FakeKubernetes {
    pub fn new(log: Log) -> Self {
        Self { objects: Arc::default(), log }
    }

    pub fn client(&self) -> kube::Client {
        let this = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let this = this.clone();
            async move { Ok::<_, std::convert::Infallible>(this.response(request).await) }
        });
        kube::Client::new(service, "shop")
    }

    pub fn put(&self, path: &str, mut object: Value) {
        let metadata = object["metadata"].as_object_mut().unwrap();
        metadata.entry("resourceVersion").or_insert(json!("1"));
        self.objects.lock().unwrap().insert(path.to_owned(), object);
    }

    pub fn get(&self, path: &str) -> Option<Value> {
        self.objects.lock().unwrap().get(path).cloned()
    }

    pub fn remove(&self, path: &str) {
        self.objects.lock().unwrap().remove(path);
    }

    pub async fn response(&self, request: Request<Body>) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let path = parts.uri.path().to_owned();
        let body = body.collect().await.unwrap().to_bytes();
        let body: Value = serde_json::from_slice(&body).unwrap_or(Value::Null);
        let query = parts.uri.query().unwrap_or_default();
        let (status, response) = match parts.method {
            Method::GET => self.read(&path),
            Method::POST
                if query.contains("dryRun") && (path.ends_with("/pods") || path.ends_with("claims")) =>
            {
                conflict(&path)
            }
            _ if query.contains("dryRun") || !body["dryRun"].is_null() => self.read(&path),
            Method::POST if path.ends_with("/secrets") || path.ends_with("/leases") => {
                self.create(&path, body)
            }
            Method::POST => (StatusCode::CREATED, body),
            Method::PATCH => {
                self.patch(&path, body, parts.headers["content-type"] == "application/apply-patch+yaml")
            }
            Method::PUT => self.replace(&path, body),
            Method::DELETE => self.delete(&path, &body),
            _ => (StatusCode::METHOD_NOT_ALLOWED, Value::Null),
        };
        let body = Body::from(serde_json::to_vec(&response).unwrap());
        Response::builder().status(status).header("content-type", "application/json").body(body).unwrap()
    }

    fn read(&self, path: &str) -> (StatusCode, Value) {
        let objects = self.objects.lock().unwrap();
        if let Some(object) = objects.get(path) {
            return (StatusCode::OK, object.clone());
        }
        let is_list = [
            "pods",
            "persistentvolumeclaims",
            "topics",
            "users",
            "groups",
            "mirrors",
            "secrets",
            "clusters",
            "events",
            "services",
            "configmaps",
            "statefulsets",
        ]
        .iter()
        .any(|kind| path.ends_with(kind));
        if !is_list {
            return missing(path);
        }
        let inside = format!("{path}/");
        let items: Vec<Value> = objects
            .iter()
            .filter(|(at, _)| at.starts_with(&inside))
            .map(|(_, object)| object.clone())
            .collect();
        (StatusCode::OK, json!({"kind": "List", "apiVersion": "v1", "metadata": {}, "items": items}))
    }

    fn create(&self, collection: &str, body: Value) -> (StatusCode, Value) {
        let path = format!("{collection}/{}", body["metadata"]["name"].as_str().unwrap());
        self.log.record(format!("POST {path}"));
        if self.get(&path).is_some() {
            return conflict(&path);
        }
        self.put(&path, body.clone());
        (StatusCode::CREATED, body)
    }

    fn patch(&self, path: &str, body: Value, is_apply: bool) -> (StatusCode, Value) {
        self.log.record(format!("PATCH {path}"));
        let mut objects = self.objects.lock().unwrap();
        if !is_apply && !objects.contains_key(path) {
            return missing(path);
        }
        let namespace = path.split('/').skip_while(|part| *part != "namespaces").nth(1);
        let new = json!({"metadata": {"uid": path, "namespace": namespace, "resourceVersion": "1"}});
        let object = objects.entry(path.to_owned()).or_insert(new);
        merge(object, &body);
        if is_apply {
            object["metadata"]["generation"] = json!(1);
        }
        let response = object.clone();
        if response["metadata"]["deletionTimestamp"].is_string() && !has_finalizers(&response) {
            objects.remove(path);
        }
        (StatusCode::OK, response)
    }

    fn replace(&self, path: &str, body: Value) -> (StatusCode, Value) {
        self.log.record(format!("PUT {path}"));
        let mut objects = self.objects.lock().unwrap();
        let Some(object) = objects.get_mut(path.trim_end_matches("/status")) else { return missing(path) };
        if object["metadata"]["resourceVersion"] != body["metadata"]["resourceVersion"] {
            return conflict(path);
        }
        let part = if path.ends_with("/status") { "status" } else { "spec" };
        object[part] = body[part].clone();
        let version: u64 = object["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap();
        object["metadata"]["resourceVersion"] = json!((version + 1).to_string());
        if path.contains("/secrets/") {
            object["data"] = body["data"].clone();
            object["metadata"]["ownerReferences"] = body["metadata"]["ownerReferences"].clone();
        }
        (StatusCode::OK, object.clone())
    }

    fn delete(&self, path: &str, body: &Value) -> (StatusCode, Value) {
        let mut objects = self.objects.lock().unwrap();
        let Some(object) = objects.get_mut(path) else { return missing(path) };
        let wanted = &body["preconditions"];
        self.log.record(format!("DELETE {path} uid={} version={}", wanted["uid"], wanted["resourceVersion"]));
        for key in ["uid", "resourceVersion"] {
            if !wanted[key].is_null() && wanted[key] != object["metadata"][key] {
                return conflict(path);
            }
        }
        object["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        let object = object.clone();
        if !has_finalizers(&object) {
            objects.remove(path);
        }
        (StatusCode::OK, object)
    }
}

fn has_finalizers(object: &Value) -> bool {
    object["metadata"]["finalizers"].as_array().is_some_and(|held| !held.is_empty())
}

fn merge(into: &mut Value, from: &Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                merge(into.entry(key.clone()).or_insert(Value::Null), value);
            }
        }
        (into, from) => *into = from.clone(),
    }
}

pub fn failure(code: StatusCode, reason: &str, path: &str) -> (StatusCode, Value) {
    let status = json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "message": format!("{reason}: {path}"), "reason": reason, "code": code.as_u16()
    });
    (code, status)
}

fn missing(path: &str) -> (StatusCode, Value) {
    failure(StatusCode::NOT_FOUND, "NotFound", path)
}

fn conflict(path: &str) -> (StatusCode, Value) {
    failure(StatusCode::CONFLICT, "Conflict", path)
}
