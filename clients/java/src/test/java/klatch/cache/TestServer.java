package klatch.cache;

/** A process that a test can pause, stop and start again. */
interface TestServer extends AutoCloseable {
    Process process();

    /** Starts a server that has exited, with the same addresses and files. */
    void start() throws Exception;

    /** Sends a signal, such as STOP or CONT. */
    default void signal(String name) throws Exception {
        new ProcessBuilder("sh", "-c", "kill -" + name + " " + process().pid())
                .start()
                .waitFor();
    }

    /** Stops the server in an orderly way. */
    default void stop() {
        process().destroy();
        process().onExit().join();
    }

    /** Kills the server. */
    @Override
    default void close() {
        process().destroyForcibly().onExit().join();
    }
}
