"""The test harness: broker processes, Kafka's tools and a raw protocol client."""
