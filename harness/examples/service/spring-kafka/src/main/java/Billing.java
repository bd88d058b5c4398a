import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.annotation.BackOff;
import org.springframework.kafka.annotation.EnableKafkaRetryTopic;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.config.KafkaListenerEndpointRegistry;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.ObjectMapper;

/**
 * A Spring Kafka listener with a retry topic and a dead-letter topic, which turns each order into an invoice.
 *
 * <p>Every fifth order fails: once if the service is healthy, twice if it is slow, and always if it is failing. For each
 * order that succeeds it prints the id, the seconds since the order was placed, and `done`.
 */
@Configuration(proxyBeanMethods = false)
@EnableKafkaRetryTopic
public class Billing {
    private static final List<String> MODES = List.of("healthy", "slow", "failing");

    public static void main(String[] args) throws InterruptedException {
        if (args.length < 2 || !MODES.contains(args[1])) {
            System.err.println("usage: Billing HOST:PORT " + String.join("|", MODES) + " [SUFFIX OF ALL NAMES]");
            System.exit(2);
        }
        System.setProperty("address", args[0]);
        System.setProperty("failures", String.valueOf(MODES.indexOf(args[1]) + 1));
        System.setProperty("suffix", args.length > 2 ? args[2] : "");
        var context = new AnnotationConfigApplicationContext(Billing.class);
        context.registerShutdownHook();
        for (var container : context.getBean(KafkaListenerEndpointRegistry.class).getListenerContainers()) {
            while (container.getAssignedPartitions() == null || container.getAssignedPartitions().isEmpty()) {
                Thread.sleep(100);
            }
        }
        System.err.println("billing is ready");
    }

    private static Map<String, Object> settings() {
        return Map.of("bootstrap.servers", System.getProperty("address"));
    }

    @Bean
    KafkaAdmin admin() {
        return new KafkaAdmin(settings());
    }

    @Bean
    NewTopic invoices() {
        return TopicBuilder.name("invoices" + System.getProperty("suffix")).build();
    }

    @Bean
    KafkaTemplate<String, String> kafkaTemplate() {
        var serializer = new StringSerializer();
        return new KafkaTemplate<>(new DefaultKafkaProducerFactory<>(settings(), serializer, serializer));
    }

    @Bean
    ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory() {
        var deserializer = new StringDeserializer();
        var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
        factory.setConsumerFactory(new DefaultKafkaConsumerFactory<>(settings(), deserializer, deserializer));
        return factory;
    }

    @Bean
    TaskScheduler scheduler() {
        return new ThreadPoolTaskScheduler();
    }

    @Bean
    Listener listener(KafkaTemplate<String, String> kafka) {
        return new Listener(kafka);
    }

    /** Spring tries an order three times, with a second in between, and then gives it up. */
    public static final class Listener {
        private static final ObjectMapper JSON = new ObjectMapper();

        private final KafkaTemplate<String, String> kafka;
        private final Map<String, Integer> attempts = new ConcurrentHashMap<>();

        Listener(KafkaTemplate<String, String> kafka) {
            this.kafka = kafka;
        }

        @RetryableTopic(attempts = "3", backOff = @BackOff(delay = 1000))
        @KafkaListener(topics = "orders${suffix}", groupId = "billing${suffix}")
        public void invoice(String body) {
            JsonNode order = JSON.readTree(body);
            String id = order.get("order_id").asString();
            if (Long.parseLong(id) % 5 == 0 && attempts.merge(id, 1, Integer::sum) <= Integer.getInteger("failures")) {
                throw new IllegalStateException("the tax office does not answer");
            }
            attempts.remove(id);
            Duration age = Duration.between(Instant.parse(order.get("placed_at").asString()), Instant.now());
            System.out.println(String.format(Locale.ROOT, "%s %.4f done", id, age.toNanos() / 1e9));
            var invoice = JSON.createObjectNode().put("order_id", id).put("amount", order.get("total").asDouble());
            kafka.send("invoices" + System.getProperty("suffix"), invoice.toString());
        }
    }
}
