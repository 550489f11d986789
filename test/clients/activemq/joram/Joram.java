import java.io.PrintStream;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import javax.naming.Context;
import javax.naming.InitialContext;
import javax.naming.NamingException;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.command.ActiveMQQueue;
import org.apache.activemq.command.ActiveMQTopic;
import org.junit.runner.JUnitCore;
import org.junit.runner.Result;
import org.objectweb.jtests.jms.admin.Admin;

/** Runs the JORAM suite against the first node. Each test gets new destinations, so no management API is needed. */
public class Joram implements Admin {
  static final String TESTS =
      "connection.Connection connection.TopicConnection message.headers.MessageHeader message.MessageBody"
          + " message.MessageDefault message.MessageType message.properties.JMSXProperty"
          + " message.properties.MessagePropertyConversion message.properties.MessageProperty queue.QueueBrowser"
          + " queue.TemporaryQueue selector.SelectorSyntax selector.Selector session.QueueSession session.Session"
          + " session.TopicSession session.UnifiedSession topic.TemporaryTopic";
  static final Map<String, Object> bound = new HashMap<>();
  static String url;

  public static void main(String[] args) throws Exception {
    // Otherwise the client accepts a property that JMS forbids, and one test fails on any broker.
    url = "tcp://" + args[0].split("[,;]")[0] + "?jms.nestedMapAndListEnabled=false";
    PrintStream out = System.out;
    System.setOut(System.err);
    int run = 0;
    int failed = 0;
    for (String name : TESTS.split(" ")) {
      Result result = JUnitCore.runClasses(Class.forName("org.objectweb.jtests.jms.conform." + name + "Test"));
      for (var failure : result.getFailures()) {
        out.println(failure.getTestHeader() + ": " + String.valueOf(failure.getException()).replace('\n', ' '));
      }
      run += result.getRunCount();
      failed += result.getFailureCount();
    }
    out.println("passed: " + (run - failed) + " of " + run);
    System.exit(0);
  }

  public String getName() {
    return "OpenWire";
  }

  public Context createContext() throws NamingException {
    return new InitialContext(true) {
      @Override
      public Object lookup(String name) {
        return bound.get(name);
      }
    };
  }

  public void createConnectionFactory(String name) {
    var factory = new ActiveMQConnectionFactory(url);
    factory.setTrustedPackages(List.of("java.lang", "java.util"));
    bound.put(name, factory);
  }

  public void createQueueConnectionFactory(String name) {
    createConnectionFactory(name);
  }

  public void createTopicConnectionFactory(String name) {
    createConnectionFactory(name);
  }

  public void createQueue(String name) {
    bound.put(name, new ActiveMQQueue(name + UUID.randomUUID()));
  }

  public void createTopic(String name) {
    bound.put(name, new ActiveMQTopic(name + UUID.randomUUID()));
  }

  public void deleteQueue(String name) {}

  public void deleteTopic(String name) {}

  public void deleteConnectionFactory(String name) {}

  public void deleteQueueConnectionFactory(String name) {}

  public void deleteTopicConnectionFactory(String name) {}

  public void startServer() {}

  public void stopServer() {}

  public void start() {}

  public void stop() {}
}
