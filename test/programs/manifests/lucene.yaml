# A JVM without options. It commits each line to a Lucene index, finds it there, and then echoes it. On Java 21 or newer, Lucene
# compares the birth time of write.lock before each write.
apiVersion: v1
kind: Pod
metadata:
  name: lucene
  annotations:
    storage.drover.dev/file-identity: keep
spec:
  containers:
    - name: lucene
      image: lucene
      env: [{name: CLASSPATH, value: "/lucene.jar:/data"}]
      command: [/bin/dash, -euc]
      args:
        - |
          ln -sf /usr/lib/jvm/java-21-openjdk-*/bin/* /usr/bin
          ln -sf /usr/share/java/lucene-core-*.jar /lucene.jar
          cat > /Server.java <<END
          import java.io.*;
          import java.net.*;
          import java.nio.file.*;
          import org.apache.lucene.document.*;
          import org.apache.lucene.index.*;
          import org.apache.lucene.search.*;
          import org.apache.lucene.store.*;
          import sun.misc.Signal;

          class Server {
            static IndexWriter writer;

            static void open() throws IOException {
              writer = new IndexWriter(FSDirectory.open(Path.of("/data/index")), new IndexWriterConfig());
            }

            static synchronized void add(String id) throws IOException {
              writer.addDocument(java.util.List.of(new StringField("id", id, Field.Store.YES)));
              writer.commit();
              try (var reader = DirectoryReader.open(writer)) {
                if (new IndexSearcher(reader).count(new TermQuery(new Term("id", id))) != 1) throw new IOException("not found once: " + id);
              }
            }

            static synchronized void handle(Signal signal) {
              try {
                writer.close();
                if (signal.getName().equals("TERM")) System.exit(0);
                open();
                Files.writeString(Path.of("/run/reloaded"), "");
              } catch (IOException e) {
                throw new UncheckedIOException(e);
              }
            }

            public static void main(String[] none) throws IOException {
              open();
              Signal.handle(new Signal("HUP"), Server::handle);
              Signal.handle(new Signal("TERM"), Server::handle);
              for (var listener = new ServerSocket(7000);;) {
                var client = listener.accept();
                var out = new PrintStream(client.getOutputStream());
                new Thread(() -> {
                  try {
                    var in = new BufferedReader(new InputStreamReader(client.getInputStream()));
                    for (String line; (line = in.readLine()) != null; out.print(line + "\n")) add(java.util.UUID.randomUUID() + line);
                  } catch (Exception e) {
                    out.println(e);
                  }
                  out.close();
                }).start();
              }
            }
          }
          END
          [ -e /data/Server.class ] || javac -XDignore.symbol.file -J-XX:TieredStopAtLevel=1 -d /data /Server.java
          exec java Server
      volumeMounts: [{name: data, mountPath: /data}]
      resources:
        limits:
          memory: 512Mi
  volumes: [{name: data, emptyDir: {}}]
