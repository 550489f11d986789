import static org.junit.platform.engine.discovery.ClassNameFilter.excludeClassNamePatterns;
import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClasspathRoots;

import java.nio.file.Path;
import java.util.Set;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.*;
import org.junit.platform.launcher.core.*;

/** Runs the JUnit tests of a folder of classes, for e2e.mjs. Prints one line for each, and the tests' own output to standard error. */
public class E2e {
  public static void main(String[] args) {
    var results = System.out;
    System.setOut(System.err);
    var request = LauncherDiscoveryRequestBuilder.request()
        .selectors(selectClasspathRoots(Set.of(Path.of(args[0]))))
        .filters(excludeClassNamePatterns(args[1]))
        .build();
    LauncherFactory.create().execute(request, new TestExecutionListener() {
      @Override
      public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        String failure = result.getThrowable().map(error -> error.toString().replaceAll("\\s+", " ")).orElse(null);
        if (!test.isTest() && failure == null) return;
        String name = test.getSource().orElse(null) instanceof MethodSource method
            ? method.getJavaClass().getSimpleName() + "." + method.getMethodName()
            : test.getDisplayName();
        results.println(name + ": " + (failure == null ? "passed" : failure));
      }
    });
    Runtime.getRuntime().halt(0);
  }
}
