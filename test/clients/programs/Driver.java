import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.function.Function;

/**
 * Performs the steps that java.mjs sends. A request is a line with a program's name and the step's fields as `name=value`, separated by
 * tabs. The answer has that name and the result. A program has one request at a time, and its name is replaced by `$` in results.
 */
final class Driver {
  record Step(Map<String, String> fields) {
    String op() {
      return text("op");
    }

    String text(String name) {
      return fields.get(name);
    }

    int number(String name) {
      return Integer.parseInt(fields.getOrDefault(name, "0"));
    }

    boolean is(String name) {
      return Boolean.parseBoolean(fields.get(name));
    }
  }

  interface Program {
    /** Returns what the application sees, or null. */
    Object perform(Step step) throws Exception;
  }

  static void serve(Function<String, Program> open) throws Exception {
    var programs = new ConcurrentHashMap<String, Program>();
    var threads = Executors.newCachedThreadPool();
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      String[] parts = line.split("\t");
      var fields = new HashMap<String, String>();
      for (int i = 1; i < parts.length; i++) fields.put(parts[i].split("=", 2)[0], parts[i].split("=", 2)[1]);
      String name = parts[0];
      threads.execute(() -> {
        String result = resultOf(programs.computeIfAbsent(name, open), new Step(fields));
        System.out.println(name + "\t" + result.replace(name, "$"));
      });
    }
    Runtime.getRuntime().halt(0);
  }

  private static String resultOf(Program program, Step step) {
    try {
      Object result = program.perform(step);
      return result == null ? "ok" : result.toString();
    } catch (Exception thrown) {
      Throwable error = thrown instanceof ExecutionException ? thrown.getCause() : thrown;
      return error.getClass().getSimpleName();
    }
  }
}
