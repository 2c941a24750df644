import java.io.PrintWriter;
import java.io.StringWriter;
import java.lang.annotation.Annotation;
import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/**
 * Runs the ClusterTest methods of one of Kafka's test classes, each on its own ExternalCluster, which also receives
 * the result. Arguments: the port, the class, a pattern for method names, and the number of tests at a time.
 */
public final class ClusterTestRunner {
    private static final String API = ExternalCluster.PACKAGE + "api.";

    public static void main(String[] arguments) throws Exception {
        var pool = Executors.newFixedThreadPool(Integer.parseInt(arguments[3]));
        var runs = new ArrayList<Future<String>>();
        try {
            for (Method test : Class.forName(arguments[1]).getMethods()) {
                for (Annotation variant : annotations(test, API + "ClusterTest")) {
                    if (test.getName().matches(arguments[2])) {
                        runs.add(pool.submit(() -> run(Integer.parseInt(arguments[0]), test, variant)));
                    }
                }
            }
            for (var run : runs) {
                run.get();
            }
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
        // Some tests leave threads behind, which would keep the JVM alive.
        System.exit(0);
    }

    private static String run(int port, Method test, Annotation variant) throws Exception {
        Class<?> suite = test.getDeclaringClass();
        var settings = new HashMap<Object, Object>();
        for (Annotation source : List.of(annotations(suite, API + "ClusterTestDefaults")[0], variant)) {
            for (Annotation setting : (Annotation[]) field(source, "serverProperties")) {
                settings.put(field(setting, "key"), field(setting, "value"));
            }
        }
        try (var cluster = new ExternalCluster(port)) {
            Object instance = cluster.start(Math.max(1, (int) field(variant, "brokers")), settings);
            String failure = failureOf(suite.getConstructors()[0].newInstance(instance), test);
            return cluster.request("result", test.getName(), failure);
        }
    }

    /** Returns the stack trace, which is empty if the test passes. */
    private static String failureOf(Object suite, Method test) throws ReflectiveOperationException {
        var trace = new StringWriter();
        try {
            for (Method method : suite.getClass().getMethods()) {
                if (annotations(method, "org.junit.jupiter.api.BeforeEach").length > 0) {
                    method.invoke(suite);
                }
            }
            test.invoke(suite);
        } catch (InvocationTargetException error) {
            error.getCause().printStackTrace(new PrintWriter(trace));
        }
        return trace.toString();
    }

    /** Also looks inside the container with the plural name, such as ClusterTests. */
    private static Annotation[] annotations(AnnotatedElement element, String type) throws ReflectiveOperationException {
        for (Annotation annotation : element.getAnnotations()) {
            String name = annotation.annotationType().getName();
            if (name.equals(type)) {
                return new Annotation[] {annotation};
            } else if (name.equals(type + "s")) {
                return (Annotation[]) field(annotation, "value");
            }
        }
        return new Annotation[0];
    }

    private static Object field(Annotation annotation, String name) throws ReflectiveOperationException {
        return annotation.annotationType().getMethod(name).invoke(annotation);
    }
}
