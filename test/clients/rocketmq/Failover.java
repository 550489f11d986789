import java.util.concurrent.atomic.AtomicInteger;
import org.apache.rocketmq.client.producer.*;
import org.apache.rocketmq.common.message.Message;

/** Sends with default settings until its input ends, and prints "ok BODY" or "failed ERROR" for each message. */
public class Failover {
  public static void main(String[] args) throws Exception {
    System.setProperty("rocketmq.log.level", "OFF");
    var producer = new DefaultMQProducer("java");
    producer.setNamesrvAddr(args[0]);
    producer.start();
    producer.fetchPublishMessageQueues(args[1]);
    var count = new AtomicInteger();
    for (boolean isAsync : new boolean[] {false, false, false, true}) {
      new Thread(() -> {
        while (true) {
          String body = (isAsync ? "async-" : "sync-") + count.incrementAndGet();
          var report = new SendCallback() {
            public void onSuccess(SendResult result) { System.out.println("ok " + body); }
            public void onException(Throwable error) { System.out.println("failed " + body + " " + error + " " + error.getCause()); }
          };
          try {
            Thread.sleep(100);
            if (isAsync) producer.send(new Message(args[1], body.getBytes()), report);
            else report.onSuccess(producer.send(new Message(args[1], body.getBytes())));
          } catch (Exception error) {
            report.onException(error);
          }
        }
      }).start();
    }
    System.in.readAllBytes();
    Runtime.getRuntime().halt(0);
  }
}
