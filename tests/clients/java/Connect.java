import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;

/** The connection settings of the probes. */
final class Connect {
    /** Adds the security settings with which the whole suite runs, if there are any. */
    static Properties to(String bootstrap) {
        Properties settings = new Properties();
        String file = System.getenv("TEST_CLIENT_PROPERTIES");
        if (file != null) {
            try (var reader = Files.newBufferedReader(Path.of(file))) {
                settings.load(reader);
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }
        settings.put("bootstrap.servers", bootstrap);
        return settings;
    }
}
