import org.apache.activemq.broker.BrokerService;
import org.apache.activemq.broker.region.policy.PolicyEntry;
import org.apache.activemq.broker.region.policy.PolicyMap;

/**
 * ActiveMQ Classic with KahaDB, without JMX or discovery. Arguments: the data folder, then the URIs of its connectors. With
 * {@code -DallFeatures=true}, scheduled delivery and priorities are on.
 */
public class ActivemqBroker {
  public static void main(String[] args) throws Exception {
    var broker = new BrokerService();
    broker.setUseJmx(false);
    broker.setDataDirectory(args[0]);
    if (Boolean.getBoolean("allFeatures")) {
      var policy = new PolicyEntry();
      policy.setPrioritizedMessages(true);
      var policies = new PolicyMap();
      policies.setDefaultEntry(policy);
      broker.setDestinationPolicy(policies);
      broker.setSchedulerSupport(true);
    }
    for (int i = 1; i < args.length; i++) broker.addConnector(args[i]);
    broker.start();
    System.out.println("broker ready");
    broker.waitUntilStopped();
  }
}
