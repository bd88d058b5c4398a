import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.connect.cli.ConnectStandalone;

/** Creates the topic, and starts a standalone worker with the connector `archive`, as `connect-standalone.sh` does. */
public final class Archive {
    /** It leaves `offset.flush.interval.ms` at its default, so the sink commits every 60 s. */
    private static final String WORKER = """
            bootstrap.servers=%s
            offset.storage.file.filename=%s
            listeners=http://127.0.0.1:0
            plugin.discovery=service_load
            key.converter=org.apache.kafka.connect.storage.StringConverter
            value.converter=org.apache.kafka.connect.json.JsonConverter
            value.converter.schemas.enable=false
            """;

    private static final String CONNECTOR = """
            name=archive%1$s
            connector.class=ArchiveSink
            topics=orders%1$s
            mode=%2$s
            """;

    private Archive() {}

    public static void main(String[] args) throws IOException, InterruptedException, ExecutionException {
        if (args.length < 2 || !ArchiveSink.MODES.contains(args[1])) {
            String modes = String.join("|", ArchiveSink.MODES);
            System.err.println("usage: Archive HOST:PORT " + modes + " [SUFFIX OF ALL NAMES]");
            System.exit(2);
        }
        String address = args[0];
        String suffix = args.length > 2 ? args[2] : "";
        createTopic(address, "orders" + suffix);

        Path folder = Files.createTempDirectory(Path.of("target"), "worker");
        Path worker = folder.resolve("worker.properties");
        Path connector = folder.resolve("connector.properties");
        Files.writeString(worker, WORKER.formatted(address, folder.resolve("offsets")));
        Files.writeString(connector, CONNECTOR.formatted(suffix, args[1]));
        ConnectStandalone.main(new String[] {worker.toString(), connector.toString()});
    }

    private static void createTopic(String address, String name) throws InterruptedException, ExecutionException {
        try (var admin = Admin.create(Map.of("bootstrap.servers", address))) {
            admin.createTopics(List.of(new NewTopic(name, Optional.of(2), Optional.empty()))).all().get();
        } catch (ExecutionException error) {
            if (!(error.getCause() instanceof TopicExistsException)) {
                throw error;
            }
        }
    }
}
