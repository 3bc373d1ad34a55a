using System.Text;
using Flotilla.Cli.Flags;
using Flotilla.Client;
using Flotilla.Node;

namespace Flotilla.Cli.Tests.Fakes;

/// <summary>The result of a command line.</summary>
public sealed record CliResult(int Exit, string Out, string Err, NodeOptions? Node = null, RouterOptions? Router = null);

/// <summary>Runs command lines in this process, each with its own streams and environment.</summary>
public static class Terminal
{
    public static Task<CliResult> RunAsync(params string[] arguments) =>
        RunUntilAsync(arguments, null, null, TestContext.Current.CancellationToken);

    public static Task<CliResult> RunAsync(string[] arguments, Env? env, string? input = null) =>
        RunUntilAsync(arguments, env, input, TestContext.Current.CancellationToken);

    public static async Task<CliResult> RunUntilAsync(string[] arguments, Env? env, string? input, CancellationToken stop)
    {
        using var stderr = new StringWriter { NewLine = "\n" };
        return await RunUntilAsync(arguments, env, input, stderr, stop);
    }

    /// <summary>Runs a command line whose messages the caller can read meanwhile.</summary>
    public static async Task<CliResult> RunUntilAsync(
        string[] arguments, Env? env, string? input, StringWriter stderr, CancellationToken stop)
    {
        using var stdout = new MemoryStream();
        var runner = new Recorder();
        var exit = await Application.RunAsync(arguments, new Shell
        {
            Runner = runner,
            StdIn = () => new MemoryStream(Encoding.UTF8.GetBytes(input ?? "")),
            StdOut = stdout,
            Err = TextWriter.Synchronized(stderr),
            Env = new Variables(env ?? []),
            Time = env?.Time ?? new ManualClock(Pauses.Skipped),
            InIsTerminal = env?.IsTerminal == true,
            ErrIsTerminal = env?.IsTerminal == true,
            Stop = stop,
        });
        return new CliResult(exit, Encoding.UTF8.GetString(stdout.ToArray()), stderr.ToString(), runner.Node, runner.Router);
    }

    /// <summary>A shell without input that discards its output, for a test of one part of a command.</summary>
    internal static Shell SilentShell() => new()
    {
        Runner = new Recorder(),
        StdIn = static () => Stream.Null,
        StdOut = Stream.Null,
        Err = TextWriter.Null,
        Env = new Variables(new Env()),
    };

    /// <summary>Splits a line at its spaces, except those in the path of the temporary folder.</summary>
    public static string[] Words(string line)
    {
        var temp = Path.GetTempPath();
        var masked = line.Replace(temp, temp.Replace(' ', '\0'), StringComparison.Ordinal);
        return [.. masked.Split(' ').Select(static word => word.Replace('\0', ' '))];
    }

    /// <summary>Makes a new directory, which is deleted when the tests end.</summary>
    public static string TempDir()
    {
        var path = Directory.CreateTempSubdirectory("flotilla-cli-").FullName;
        AppDomain.CurrentDomain.ProcessExit += (_, _) => Record.Exception(() => Directory.Delete(path, recursive: true));
        return path;
    }

    private sealed class Recorder : INodeRunner
    {
        public NodeOptions? Node { get; private set; }

        public RouterOptions? Router { get; private set; }

        public Task RunNodeAsync(NodeOptions options, TextWriter log, CancellationToken stop)
        {
            Node = options;
            return options.DataDir == "fails" ? throw new NodeFailedException("the data directory is another node's") : Task.CompletedTask;
        }

        public Task RunRouterAsync(RouterOptions options, TextWriter log, CancellationToken stop)
        {
            Router = options;
            return Task.CompletedTask;
        }
    }
}

/// <summary>Environment variables, and the clock.</summary>
public sealed class Env() : Dictionary<string, string>(StringComparer.Ordinal)
{
    /// <summary>Null for a new clock that skips pauses, as simulated nodes allow.</summary>
    public TimeProvider? Time { get; private set; }

    /// <summary>Whether standard input and standard error are a terminal.</summary>
    public bool IsTerminal { get; set; }

    /// <summary>For real servers, which need real pauses.</summary>
    public static Env Real(string endpoints) =>
        new Env { ["FLOTILLA_ENDPOINT"] = endpoints, ["FLOTILLA_TIMEOUT"] = "30s" }.With(new ManualClock(Pauses.Slept));

    public Env With(TimeProvider time)
    {
        Time = time;
        return this;
    }
}

/// <summary>Points command lines at a cluster.</summary>
internal static class ClusterEnv
{
    extension(NodeProxy server)
    {
        public Env Env => new Env { ["FLOTILLA_ENDPOINT"] = server.Url }.With(server.Clock);
    }

    extension(ProxiedCluster cluster)
    {
        public Env Env => new Env { ["FLOTILLA_ENDPOINT"] = string.Join(',', cluster.Endpoints) }.With(cluster.Nodes.Clock);

        public FlotillaClientOptions Options => new() { Endpoints = cluster.Endpoints, TimeProvider = cluster.Nodes.Clock };
    }

    extension(RealCluster cluster)
    {
        public Env Env => Env.Real(string.Join(',', cluster.Nodes.Select(static n => n.Http.ToString())));

        public FlotillaClientOptions Options => new()
        {
            Endpoints = [.. cluster.Nodes.Select(static n => n.Http)],
            Timeout = TimeSpan.FromSeconds(30),
            TimeProvider = new ManualClock(Pauses.Slept),
        };
    }
}
