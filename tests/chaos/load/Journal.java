import java.io.IOException;
import java.io.PrintWriter;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;

/** The thread-safe file in which clients record their operations, as one JSON object per line. */
final class Journal {
    private final PrintWriter file;

    Journal(String path) throws IOException {
        file = new PrintWriter(Files.newBufferedWriter(Path.of(path), StandardCharsets.UTF_8), true);
    }

    /** Writes and flushes an event. Each of the JSON members in {@code fields} is preceded by a comma. */
    void note(String client, String op, String fields) {
        String time = String.format("%.4f", System.currentTimeMillis() / 1000.0);
        file.println("{\"t\":" + time + ",\"client\":\"" + client + "\",\"op\":\"" + op + "\"" + fields + "}");
    }

    /** Formats an exception as the field {@code e}. */
    static String error(Exception error) {
        return ",\"e\":\"" + error.toString().replaceAll("[\"\\\\\\p{Cntrl}]", " ") + "\"";
    }
}
