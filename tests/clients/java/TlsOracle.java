import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult.HandshakeStatus;
import javax.net.ssl.SSLException;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;

/**
 * Answers questions about certificates as Kafka does. Each line of the input gets one line, which is "refused" and a
 * cause, or "admitted" and the serial number of the certificate:
 *
 * <pre>
 * client TRUSTED CHAIN                 a listener verifies a client's chain
 * server TRUSTED TYPE STORE HOST       a client connects to a listener with this key store
 * pack TYPE STORE PEM...               writes a key store with these entries, and prints nothing
 * </pre>
 */
public final class TlsOracle {
    private static final String PASSWORD = "store-secret";
    private static final int BUFFER_BYTES = 1 << 16;

    private TlsOracle() {}

    public static void main(String[] arguments) throws IOException, GeneralSecurityException {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split("\t");
            if (words[0].equals("pack")) {
                pack(words[1], words[2], List.of(words).subList(3, words.length));
                continue;
            }
            try {
                X509Certificate leaf = words[0].equals("client")
                        ? verifyClient(words[1], words[2])
                        : connect(words[1], words[2], words[3], words[4]);
                System.out.println("admitted " + leaf.getSerialNumber());
            } catch (CertificateException | SSLException refusal) {
                System.out.println("refused " + refusal.toString().replace('\n', ' '));
            }
        }
    }

    private static DefaultSslEngineFactory factory(String store, String type, String path) {
        Map<String, String> settings = new HashMap<>();
        settings.put("ssl.keymanager.algorithm", "PKIX");
        settings.put("ssl." + store + ".type", type);
        settings.put("ssl." + store + ".location", path);
        if (!type.equals("PEM")) {
            settings.put("ssl." + store + ".password", PASSWORD);
        }
        var factory = new DefaultSslEngineFactory();
        factory.configure(new ConfigDef().withClientSslSupport().parse(settings));
        return factory;
    }

    private static void pack(String type, String path, List<String> entries)
            throws IOException, GeneralSecurityException {
        var store = KeyStore.getInstance(type);
        store.load(null, null);
        for (String entry : entries) {
            KeyStore source = factory("keystore", "PEM", entry).keystore();
            String alias = source.aliases().nextElement();
            var chain = source.getCertificateChain(alias);
            store.setKeyEntry("key-" + store.size(), source.getKey(alias, null), PASSWORD.toCharArray(), chain);
        }
        try (var output = Files.newOutputStream(Path.of(path))) {
            store.store(output, PASSWORD.toCharArray());
        }
    }

    private static X509Certificate verifyClient(String trusted, String path)
            throws IOException, GeneralSecurityException {
        var managers = TrustManagerFactory.getInstance("PKIX");
        managers.init(factory("truststore", "PEM", trusted).truststore());
        try (var input = Files.newInputStream(Path.of(path))) {
            var certificates = CertificateFactory.getInstance("X.509").generateCertificates(input);
            var chain = certificates.toArray(new X509Certificate[0]);
            ((X509TrustManager) managers.getTrustManagers()[0]).checkClientTrusted(chain, "UNKNOWN");
            return chain[0];
        }
    }

    private static X509Certificate connect(String trusted, String type, String store, String host) throws SSLException {
        SSLEngine server = factory("keystore", type, store).createServerSslEngine("client", 1);
        SSLEngine client = factory("truststore", "PEM", trusted).createClientSslEngine(host, 1, "https");
        var toServer = ByteBuffer.allocate(BUFFER_BYTES);
        var toClient = ByteBuffer.allocate(BUFFER_BYTES);
        client.beginHandshake();
        server.beginHandshake();
        while (client.getHandshakeStatus() != HandshakeStatus.NOT_HANDSHAKING) {
            step(client, toClient, toServer);
            step(server, toServer, toClient);
        }
        return (X509Certificate) client.getSession().getPeerCertificates()[0];
    }

    private static void step(SSLEngine engine, ByteBuffer received, ByteBuffer sent) throws SSLException {
        switch (engine.getHandshakeStatus()) {
            case NEED_TASK -> engine.getDelegatedTask().run();
            case NEED_WRAP -> engine.wrap(ByteBuffer.allocate(0), sent);
            default -> {
                engine.unwrap(received.flip(), ByteBuffer.allocate(BUFFER_BYTES));
                received.compact();
            }
        }
    }
}
