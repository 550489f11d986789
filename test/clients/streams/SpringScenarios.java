import java.util.*;
import java.util.concurrent.*;
import org.springframework.amqp.core.*;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.core.*;
import org.springframework.amqp.rabbit.listener.SimpleMessageListenerContainer;

/** Spring AMQP: listener containers replay a stream, and share a consistent-hash exchange. */
public class SpringScenarios {
  static CachingConnectionFactory factory;

  static List<Message> listen(int count, Map<String, Object> arguments, boolean isTransacted, String... queues)
      throws Exception {
    var seen = new LinkedBlockingQueue<Message>();
    var container = new SimpleMessageListenerContainer(factory);
    container.setQueueNames(queues);
    container.setPrefetchCount(2);
    container.setChannelTransacted(isTransacted);
    container.setConsumerArguments(arguments);
    container.setMessageListener(seen::add);
    container.start();
    var messages = new ArrayList<Message>();
    while (messages.size() < count) messages.add(Objects.requireNonNull(seen.poll(60, TimeUnit.SECONDS)));
    container.stop();
    return messages;
  }

  static void replay(String name, String stream, Object offset, int count, boolean isTransacted) throws Exception {
    var shown = listen(count, Map.of("x-stream-offset", offset), isTransacted, stream).stream().map(message -> {
      var properties = message.getMessageProperties();
      return properties.getHeader("x-stream-offset") + " " + properties.getReceivedRoutingKey() + " "
          + properties.getContentType() + " " + new String(message.getBody());
    });
    System.out.println(name + ": " + shown.toList());
  }

  public static void main(String[] args) throws Exception {
    String prefix = args[1];
    factory = new CachingConnectionFactory();
    factory.setAddresses(args[0]);
    var admin = new RabbitAdmin(factory);
    var template = new RabbitTemplate(factory);

    Queue stream = QueueBuilder.durable(prefix + "events").stream().maxLengthBytes(1_000_000_000).build();
    var topic = new TopicExchange(prefix + "topic");
    admin.declareQueue(stream);
    admin.declareExchange(topic);
    admin.declareBinding(BindingBuilder.bind(stream).to(topic).with("order.*"));
    for (int n = 0; n < 6; n++) template.convertAndSend(topic.getName(), "order." + n, "event " + n);
    replay("stream from first", stream.getName(), "first", 6, false);
    replay("stream from an offset", stream.getName(), 4L, 2, false);
    replay("stream from a date", stream.getName(), new Date(1_000_000), 3, false);
    replay("stream in transactions", stream.getName(), "first", 6, true);

    var hash = new CustomExchange(prefix + "hash", "x-consistent-hash", true, false, Map.of("hash-header", "customer"));
    admin.declareExchange(hash);
    var shards = new String[3];
    for (int i = 0; i < shards.length; i++) {
      Queue shard = QueueBuilder.durable(prefix + "shard" + i).quorum().build();
      shards[i] = admin.declareQueue(shard);
      admin.declareBinding(BindingBuilder.bind(shard).to(hash).with("10").noargs());
    }
    for (int n = 0; n < 20; n++) {
      template.send(hash.getName(), "", MessageBuilder.withBody(("" + n).getBytes()).setHeader("customer", "c" + n % 10).build());
    }
    var byShard = new TreeMap<String, List<String>>();
    for (Message message : listen(20, Map.of(), false, shards)) {
      byShard.computeIfAbsent(message.getMessageProperties().getConsumerQueue(), name -> new ArrayList<>())
          .add(new String(message.getBody()));
    }
    System.out.println("shards: " + byShard);
    factory.destroy();
    System.exit(0);
  }
}
