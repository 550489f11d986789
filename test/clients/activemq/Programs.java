import jakarta.jms.*;
import jakarta.jms.Queue;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentSkipListSet;
import org.apache.activemq.ActiveMQConnectionFactory;
import org.apache.activemq.command.ActiveMQDestination;
import org.apache.activemq.command.ActiveMQMessage;

/** Performs the steps of programs.mjs. A program sends on one connection, and has up to two consumers on another. */
public class Programs implements Driver.Program {
  /** The acknowledgement modes, by their number in JMS and ActiveMQ. */
  static final List<String> MODES = List.of("transacted", "auto", "client", "dups-ok", "individual");
  static final int SCHEDULE_MS = 100;
  /** All programs share the dead-letter queue, so one consumer sorts its messages by program. */
  static final Map<String, Set<String>> DEAD_LETTERS = new ConcurrentHashMap<>();
  static String[] addresses;

  static class Reader {
    Session session;
    MessageConsumer consumer;
    Message last;
  }

  final String name;
  final Map<Integer, Reader> readers = new HashMap<>();
  Driver.Step settings;
  Connection sending;
  Connection receiving;
  Session plain;
  Session batch;
  MessageProducer plainProducer;
  MessageProducer batchProducer;
  TemporaryQueue temporary;

  Programs(String name) {
    this.name = name;
  }

  public static void main(String[] args) throws Exception {
    addresses = args;
    var factory = factoryOf(true);
    factory.getRedeliveryPolicy().setMaximumRedeliveries(-1);
    factory.setCheckForDuplicates(false);
    var connection = factory.createConnection();
    connection.start();
    var session = connection.createSession(Session.AUTO_ACKNOWLEDGE);
    session.createConsumer(session.createQueue("ActiveMQ.DLQ")).setMessageListener(letter -> {
      try {
        deadLettersOf(letter.getStringProperty("program")).add(describe(letter).replaceAll(" delivery=\\d+", ""));
      } catch (JMSException error) {
        throw new RuntimeException(error);
      }
    });
    Driver.serve(Programs::new);
  }

  static Set<String> deadLettersOf(String program) {
    return DEAD_LETTERS.computeIfAbsent(program, key -> new ConcurrentSkipListSet<>());
  }

  static ActiveMQConnectionFactory factoryOf(boolean failover) {
    String all = "failover:(tcp://" + String.join(",tcp://", addresses) + ")?randomize=false&maxReconnectDelay=500";
    var factory = new ActiveMQConnectionFactory(failover ? all : "tcp://" + addresses[0]);
    factory.setAlwaysSyncSend(true);
    factory.setSendAcksAsync(false);
    return factory;
  }

  static String describe(Message message) throws JMSException {
    var text = new StringBuilder("m" + message.getIntProperty("number") + " " + nameOf(message.getJMSDestination()));
    var original = ((ActiveMQMessage) message).getOriginalDestination();
    if (original != null) text.append(" from=" + nameOf(original));
    if (message.getJMSRedelivered()) text.append(" delivery=" + message.getIntProperty("JMSXDeliveryCount"));
    if (message.getJMSPriority() != Message.DEFAULT_PRIORITY) text.append(" priority=" + message.getJMSPriority());
    if (message.getJMSDeliveryMode() == DeliveryMode.NON_PERSISTENT) text.append(" transient");
    if (message.getJMSExpiration() != 0) text.append(" expires");
    return text.toString();
  }

  static String nameOf(Destination destination) {
    return destination instanceof TemporaryQueue ? "temporary" : destination.toString();
  }

  @Override
  public Object perform(Driver.Step step) throws Exception {
    Reader reader = readers.get(step.number("consumer"));
    switch (step.op()) {
      case "start" -> start(step);
      case "send" -> send(step);
      case "end batch" -> {
        if (step.is("commits")) batch.commit();
        else batch.rollback();
      }
      case "open" -> open(step);
      case "receive" -> {
        Message message = reader.consumer.receive(step.number("waitMs"));
        if (message == null) return "none";
        reader.last = message;
        return describe(message);
      }
      case "settle" -> {
        if (reader.session.getTransacted()) reader.session.commit();
        else if (reader.last != null) reader.last.acknowledge();
        reader.last = null;
      }
      case "undo" -> {
        if (reader.session.getTransacted()) reader.session.rollback();
        else reader.session.recover();
        reader.last = null;
      }
      case "close" -> reader.session.close();
      case "unsubscribe" -> receiving.createSession(Session.AUTO_ACKNOWLEDGE).unsubscribe("d" + step.number("consumer"));
      case "reconnect" -> {
        receiving.close();
        receiving = connect(name);
      }
      case "kill" -> {
        if (settings.is("failover")) awaitFailover();
      }
      case "browse" -> {
        return browse((Queue) destinationOf(step.text("from")));
      }
      case "drain" -> {
        return drain(destinationOf(step.text("from")));
      }
      case "dead letters" -> {
        return deadLettersOf(name);
      }
      case "end" -> {
        receiving.close();
        sending.close();
      }
      default -> throw new IllegalArgumentException(step.op());
    }
    return null;
  }

  Connection connect(String clientId) throws JMSException {
    var factory = factoryOf(settings.is("failover"));
    int prefetch = settings.number("prefetch");
    factory.getPrefetchPolicy().setAll(Math.max(prefetch, 1));
    factory.getPrefetchPolicy().setQueuePrefetch(prefetch);
    factory.getRedeliveryPolicy().setInitialRedeliveryDelay(0);
    factory.getRedeliveryPolicy().setRedeliveryDelay(0);
    factory.getRedeliveryPolicy().setMaximumRedeliveries(settings.number("maxRedeliveries"));
    // Without the advisories, a send to a temporary queue does not depend on when the sender hears of it.
    factory.setWatchTopicAdvisories(false);
    var connection = factory.createConnection();
    if (clientId != null) connection.setClientID(clientId);
    connection.start();
    return connection;
  }

  Destination destinationOf(String text) {
    if (text.equals("temporary")) return temporary;
    return ActiveMQDestination.createDestination(text.replace("$", name), ActiveMQDestination.QUEUE_TYPE);
  }

  void start(Driver.Step step) throws JMSException {
    settings = step;
    sending = connect(null);
    receiving = connect(name);
    plain = sending.createSession(Session.AUTO_ACKNOWLEDGE);
    batch = sending.createSession(Session.SESSION_TRANSACTED);
    plainProducer = plain.createProducer(null);
    batchProducer = batch.createProducer(null);
    if (step.text("kind").equals("temporary")) temporary = receiving.createSession(Session.AUTO_ACKNOWLEDGE).createTemporaryQueue();
  }

  void send(Driver.Step step) throws Exception {
    Message message = plain.createTextMessage("body");
    message.setStringProperty("program", name);
    message.setIntProperty("number", step.number("number"));
    message.setStringProperty("colour", step.text("colour"));
    if (step.text("group") != null) message.setStringProperty("JMSXGroupID", step.text("group"));
    boolean isScheduled = step.text("repeat") != null;
    if (isScheduled) {
      message.setLongProperty("AMQ_SCHEDULED_DELAY", SCHEDULE_MS);
      message.setLongProperty("AMQ_SCHEDULED_PERIOD", SCHEDULE_MS);
      message.setIntProperty("AMQ_SCHEDULED_REPEAT", step.number("repeat"));
    }
    int mode = step.is("isTransient") ? DeliveryMode.NON_PERSISTENT : DeliveryMode.PERSISTENT;
    var producer = step.is("isInBatch") ? batchProducer : plainProducer;
    producer.send(destinationOf(step.text("to")), message, mode, step.number("priority"), step.number("ttlMs"));
    // ActiveMQ's scheduler looks for due messages twice a second.
    if (isScheduled) Thread.sleep(2000);
  }

  void open(Driver.Step step) throws JMSException {
    var reader = new Reader();
    readers.put(step.number("consumer"), reader);
    int mode = MODES.indexOf(step.text("mode"));
    reader.session = receiving.createSession(mode == Session.SESSION_TRANSACTED, mode);
    Destination from = destinationOf(step.text("from"));
    reader.consumer = settings.text("kind").equals("durable")
        ? reader.session.createDurableSubscriber((Topic) from, "d" + step.number("consumer"), step.text("selector"), false)
        : reader.session.createConsumer(from, step.text("selector"));
  }

  /** A send returns when its connection is back, with its consumers. */
  void awaitFailover() throws JMSException {
    for (Connection connection : List.of(receiving, sending)) {
      try (var session = connection.createSession(Session.AUTO_ACKNOWLEDGE)) {
        session.createProducer(session.createTopic("unheard")).send(session.createMessage());
      }
    }
  }

  List<Integer> browse(Queue queue) throws JMSException {
    var numbers = new ArrayList<Integer>();
    try (var browser = plain.createBrowser(queue)) {
      for (var messages = browser.getEnumeration(); messages.hasMoreElements(); ) {
        if (messages.nextElement() instanceof Message message) numbers.add(message.getIntProperty("number"));
      }
    }
    return numbers;
  }

  /** Receives up to a last message, whose priority is the lowest. */
  List<String> drain(Destination queue) throws JMSException {
    var seen = new ArrayList<String>();
    plainProducer.send(queue, plain.createMessage(), DeliveryMode.PERSISTENT, 0, 0);
    try (var session = receiving.createSession(Session.AUTO_ACKNOWLEDGE)) {
      var consumer = session.createConsumer(queue);
      for (Message message; (message = consumer.receive(30_000)) instanceof TextMessage; ) seen.add(describe(message));
    }
    return seen;
  }
}
