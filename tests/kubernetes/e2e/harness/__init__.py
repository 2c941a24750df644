"""The end-to-end harness: kubectl, Helm releases, Clusters, Topics, and a verifying load generator."""
