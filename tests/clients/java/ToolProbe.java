import java.lang.reflect.InvocationTargetException;
import java.util.Arrays;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.utils.Exit;

/** Runs many of Kafka's tools in one JVM. Each line of input has a main class and its arguments, between tabs. */
public final class ToolProbe {
    public static void main(String[] arguments) throws ReflectiveOperationException {
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            String[] words = lines.nextLine().split("\t");
            int code = run(words[0], Arrays.copyOfRange(words, 1, words.length));
            System.out.println(code == 0 ? "\n= OK" : "\n= exit code " + code);
        }
    }

    private static int run(String tool, String[] arguments) throws ReflectiveOperationException {
        var exitCode = new CompletableFuture<Integer>();
        Exit.setExitProcedure((code, message) -> {
            exitCode.complete(code);
            throw new Error("the tool has exited");
        });
        try {
            Class.forName(tool).getMethod("main", String[].class).invoke(null, (Object) arguments);
        } catch (InvocationTargetException error) {
            if (exitCode.complete(1)) {
                error.getCause().printStackTrace(System.out);
            }
        }
        return exitCode.getNow(0);
    }
}
