import java.time.Duration;
import java.time.Instant;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;

/** A sink that prints each order's id, the seconds since the order was placed, and `done`. */
public final class ArchiveSink extends SinkConnector {
    static final List<String> MODES = List.of("healthy", "slow", "failing");

    private Map<String, String> settings = Map.of();

    @Override
    public String version() {
        return "1";
    }

    @Override
    public ConfigDef config() {
        return new ConfigDef()
                .define("mode", ConfigDef.Type.STRING, "healthy", ConfigDef.Importance.HIGH, "One of " + MODES);
    }

    @Override
    public void start(Map<String, String> settings) {
        this.settings = settings;
    }

    @Override
    public Class<ArchiveTask> taskClass() {
        return ArchiveTask.class;
    }

    @Override
    public List<Map<String, String>> taskConfigs(int maxTasks) {
        return Collections.nCopies(maxTasks, settings);
    }

    @Override
    public void stop() {}

    public static final class ArchiveTask extends SinkTask {
        private String mode = "healthy";
        private int count;

        @Override
        public String version() {
            return "1";
        }

        @Override
        public void start(Map<String, String> settings) {
            mode = settings.getOrDefault("mode", mode);
        }

        @Override
        public void open(Collection<TopicPartition> partitions) {
            System.err.println("archive is ready");
        }

        @Override
        public void put(Collection<SinkRecord> records) {
            for (SinkRecord record : records) {
                archive((Map<?, ?>) record.value());
            }
        }

        private void archive(Map<?, ?> order) {
            // The task dies of this exception, and its worker lives on.
            if (mode.equals("failing") && ++count > 100) {
                throw new ConnectException("the archive is full");
            }
            try {
                Thread.sleep(mode.equals("slow") ? 100 : 1);
            } catch (InterruptedException interrupted) {
                Thread.currentThread().interrupt();
            }
            Duration age = Duration.between(Instant.parse((String) order.get("placed_at")), Instant.now());
            System.out.println(String.format(Locale.ROOT, "%s %.4f done", order.get("order_id"), age.toNanos() / 1e9));
        }

        @Override
        public void stop() {}
    }
}
