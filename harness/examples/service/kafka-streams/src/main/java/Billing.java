import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.ObjectMapper;

/**
 * A Kafka Streams application that repartitions orders by customer, and turns each into an invoice.
 *
 * <p>For each order it prints the id, the seconds since the order was placed, and `done`.
 */
public final class Billing {
    private static final List<String> MODES = List.of("healthy", "slow", "failing");
    private static final int PARTITIONS = 2;
    /** With a thread for each task, the first half of the topology keeps up however slow the second is. */
    private static final int THREADS = 2 * PARTITIONS;
    private static final ObjectMapper JSON = new ObjectMapper();

    private final String mode;
    private final AtomicInteger count = new AtomicInteger();

    private Billing(String mode) {
        this.mode = mode;
    }

    public static void main(String[] args) throws InterruptedException, ExecutionException {
        if (args.length < 2 || !MODES.contains(args[1])) {
            System.err.println("usage: Billing HOST:PORT " + String.join("|", MODES) + " [SUFFIX OF ALL NAMES]");
            System.exit(2);
        }
        String address = args[0];
        String suffix = args.length > 2 ? args[2] : "";
        createTopic(address, "orders" + suffix);
        createTopic(address, "invoices" + suffix);

        var billing = new Billing(args[1]);
        var builder = new StreamsBuilder();
        builder.<String, String>stream("orders" + suffix)
                .selectKey((key, order) -> JSON.readTree(order).get("customer").asString())
                .repartition()
                .mapValues(order -> billing.invoice(JSON.readTree(order)))
                .to("invoices" + suffix);
        var config = new StreamsConfig(Map.of(
                StreamsConfig.APPLICATION_ID_CONFIG, "billing" + suffix,
                StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, address,
                StreamsConfig.NUM_STREAM_THREADS_CONFIG, THREADS,
                StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class,
                StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class));
        var streams = new KafkaStreams(builder.build(), config);
        streams.setStateListener((state, before) -> {
            if (state == KafkaStreams.State.RUNNING
                    && streams.metadataForLocalThreads().stream().allMatch(thread -> thread.activeTasks().size() == 1)) {
                System.err.println("billing is ready");
            }
        });
        Runtime.getRuntime().addShutdownHook(new Thread(() -> streams.close(Duration.ofSeconds(5))));
        streams.start();
    }

    private String invoice(JsonNode order) {
        // By default, an exception shuts the whole application down.
        if (mode.equals("failing") && count.incrementAndGet() > 100) {
            throw new IllegalStateException("the tax office does not answer");
        }
        try {
            Thread.sleep(mode.equals("slow") ? 150 : 1);
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
        String id = order.get("order_id").asString();
        Duration age = Duration.between(Instant.parse(order.get("placed_at").asString()), Instant.now());
        System.out.println(String.format(Locale.ROOT, "%s %.4f done", id, age.toNanos() / 1e9));
        return JSON.createObjectNode().put("order_id", id).put("amount", order.get("total").asDouble()).toString();
    }

    private static void createTopic(String address, String name) throws InterruptedException, ExecutionException {
        try (var admin = Admin.create(Map.of("bootstrap.servers", address))) {
            admin.createTopics(List.of(new NewTopic(name, Optional.of(PARTITIONS), Optional.empty()))).all().get();
        } catch (ExecutionException error) {
            if (!(error.getCause() instanceof TopicExistsException)) {
                throw error;
            }
        }
    }
}
