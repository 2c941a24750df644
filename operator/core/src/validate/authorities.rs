//! The Secret of a provided CA must be the user's own, and the key of a CA must never be mounted in a pod.

use super::FieldError;
use crate::certificates::CaKind;
use crate::cluster::{CaSpec, Cluster};
use kube::ResourceExt;

pub(super) fn check(cluster: &Cluster) -> Vec<FieldError> {
    let own = CaKind::ALL.map(|kind| kind.secret_name(&cluster.name_any()));
    let (mut errors, mut with_keys) = (Vec::new(), Vec::from_iter(&own));
    for kind in CaKind::ALL {
        let spec = kind.spec(cluster);
        let Some(name) = &spec.secret_name else { continue };
        with_keys.push(name);
        let reason = if own.contains(name) {
            format!("the operator writes the Secret {name}; choose another secretName")
        } else if spec.generation != 0 || spec.validity_seconds != CaSpec::default().validity_seconds {
            "generation and validitySeconds have no effect with secretName".to_owned()
        } else {
            continue;
        };
        errors.push(FieldError { field: kind.field().to_owned(), reason });
    }
    for listener in cluster.spec.client_listeners() {
        if let Some(name) = listener.certificate_secret_name.as_ref().filter(|it| with_keys.contains(it)) {
            let field = format!("spec.listeners[{}].certificateSecretName", listener.name);
            errors.push(FieldError { field, reason: format!("{name} holds the key of a CA") });
        }
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn secrets_of_cas_serve_no_second_purpose() {
        let presenting = |name| json!([{"name": "a", "port": 9093, "certificateSecretName": name}]);
        for (ca, presented, errors) in [
            (json!({"secretName": "mine", "overlapSeconds": 1}), "edge", 0),
            (json!({"secretName": "mine"}), "mine", 1),
            (json!({}), "prod-cluster-ca", 1),
            (json!({"secretName": "prod-clients-ca"}), "edge", 1),
            (json!({"secretName": "mine", "generation": 1}), "edge", 1),
        ] {
            let spec = json!({"tls": {"clusterCa": ca}, "listeners": presenting(presented)});
            assert_eq!(
                check(&Cluster::new("prod", serde_json::from_value(spec).unwrap())).len(),
                errors,
                "{ca}"
            );
        }
    }
}
