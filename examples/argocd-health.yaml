# Health checks for Argo CD: kubectl -n argocd patch configmap argocd-cm --patch-file examples/argocd-health.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
data:
  resource.customizations.health.ottla.dev_Cluster: &health |
    if obj.status == nil or obj.status.observedGeneration ~= obj.metadata.generation then
      return {status = "Progressing", message = "Waiting for the operator"}
    end
    local conditions = {}
    for _, condition in ipairs(obj.status.conditions or {}) do
      conditions[condition.type] = condition
    end
    for _, rule in ipairs({{"Stalled", "Degraded"}, {"Quiesced", "Suspended"}, {"Progressing", "Progressing"}, {"Ready", "Healthy"}}) do
      local condition = conditions[rule[1]]
      if condition ~= nil and condition.status == "True" then
        return {status = rule[2], message = condition.message}
      end
    end
    local ready = conditions.Ready or {}
    local waiting = {ClusterMissing = "Progressing", ClusterUnreachable = "Progressing", Paused = "Suspended",
      Changing = "Progressing", Deleting = "Progressing", Mirrored = "Healthy"}
    return {status = waiting[ready.reason or ""] or "Degraded", message = ready.message}
  resource.customizations.health.ottla.dev_Topic: *health
  resource.customizations.health.ottla.dev_User: *health
  resource.customizations.health.ottla.dev_Group: *health
  resource.customizations.health.ottla.dev_Mirror: *health
