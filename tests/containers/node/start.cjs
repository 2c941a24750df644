// Starts an image, prints the broker's address, and stops when stdin ends. A key store selects a listener with SCRAM.

const { once } = require("node:events");
const { readFileSync } = require("node:fs");
const { KafkaContainer } = require("@testcontainers/kafka");

const PLAIN_PORT = 9093;
const SECURE_PORT = 9096;

async function main(image, keyStore) {
  const container = new KafkaContainer(image);
  if (keyStore) {
    container.withSaslSslListener({
      port: SECURE_PORT,
      sasl: { mechanism: "SCRAM-SHA-512", user: { name: "app", password: "app-secret" } },
      keystore: { content: readFileSync(keyStore), passphrase: "store-secret" },
    });
  }
  const kafka = await container.start();
  console.log(`${kafka.getHost()}:${kafka.getMappedPort(keyStore ? SECURE_PORT : PLAIN_PORT)}`);
  await once(process.stdin.resume(), "end");
  await kafka.stop();
}

main(...process.argv.slice(2));
