using Flotilla.Cli.Flags;
using Flotilla.Client;
using Flotilla.Contracts;

namespace Flotilla.Cli.Commands;

/// <summary>Flags that several commands share.</summary>
internal static class CommonFlags
{
    /// <summary>The endpoints to try by default: those of <c>flotilla dev</c>.</summary>
    public const string DefaultEndpoints = "127.0.0.1:3000,127.0.0.1:8001,127.0.0.1:8002,127.0.0.1:8003";

    /// <summary>The configuration file.</summary>
    public static Flag<string> Config { get; } = new(
        "--config", "FILE", "JSON file with settings, which have the same names as the flags", Readers.SomeText);

    /// <summary>The endpoints of the cluster.</summary>
    public static Flag<IReadOnlyList<HostPort>> Endpoint { get; } = new(
        "--endpoint", "URL",
        "Address of a node or router. To give several in order of preference, separate them with commas or repeat the flag",
        Readers.Endpoints, DefaultEndpoints)
    { Repeatable = true };

    /// <summary>The format of results.</summary>
    public static Flag<string> Output { get; } = new(
        "--output", "table|json", "Output format", Readers.OneOf("table", "json"), "table");

    /// <summary>How long a command tries.</summary>
    public static Flag<TimeSpan> Timeout { get; } = new(
        "--timeout", "TIME", "How long the command keeps trying before it gives up",
        Readers.Time(TimeSpan.FromMilliseconds(1), TimeSpan.FromHours(1)), "10s");

    /// <summary>The flags of every command that talks to a cluster.</summary>
    public static IReadOnlyList<Flag> Client { get; } = [Endpoint, Timeout, Output, .. AuthFlags.Flags];

    /// <summary>Client options from the flags.</summary>
    public static FlotillaClientOptions ClientOptions(Invocation invocation)
    {
        var (endpoints, timeout) = (invocation.Get(Endpoint), invocation.Get(Timeout));
        return new FlotillaClientOptions
        {
            Endpoints = endpoints,
            Credentials = AuthFlags.Read(invocation, endpoints, Readers.IsHttps(invocation.WrittenAnywhere(Endpoint))),
            Timeout = timeout,
            Name = $"flotilla {invocation.CommandName}",
            TimeProvider = invocation.Shell.Time,
        };
    }

    /// <summary>
    /// Options for a command that inspects a cluster, which may be overloaded. A longer timeout then allows slower responses, instead of
    /// more attempts. Each endpoint is still tried.
    /// </summary>
    public static FlotillaClientOptions WithAttemptTimeout(FlotillaClientOptions options)
    {
        // Divide most of the timeout among the endpoints, but never shorten the timeouts of an attempt.
        var timePerEndpoint = options.Timeout * 0.8 / Math.Max(1, options.Endpoints.Count);
        return options with
        {
            ReadAttemptTimeout = timePerEndpoint > options.ReadAttemptTimeout ? timePerEndpoint : options.ReadAttemptTimeout,
            ConnectTimeout = timePerEndpoint / 2 > options.ConnectTimeout ? timePerEndpoint / 2 : options.ConnectTimeout,
        };
    }

    /// <summary>
    /// Adds this command's connection flags to a command line from <see cref="ShellLine.Flotilla"/>, so that it reaches the same cluster.
    /// Returns other command lines unchanged, and also <c>flotilla cert</c>, which needs no cluster.
    /// </summary>
    public static string Reaching(Invocation invocation, string command)
    {
        var program = $"{ShellLine.Program} ";
        if (!command.StartsWith(program, StringComparison.Ordinal) || command.StartsWith($"{program}cert ", StringComparison.Ordinal))
        {
            return command;
        }

        // The flags go right after the name of the command.
        var commandNameEnd = command.IndexOf(' ', program.Length);
        return command.Insert(commandNameEnd < 0 ? command.Length : commandNameEnd, invocation.Typed([Endpoint, .. AuthFlags.Flags]));
    }

    /// <summary>True if results are printed as JSON.</summary>
    public static bool Json(Invocation invocation) => string.Equals(invocation.Get(Output), "json", StringComparison.Ordinal);

    /// <summary>Prints why a call failed to standard error. Returns the exit code.</summary>
    /// <remarks><paramref name="ifUnknown"/> tells the user how to find out whether a write has happened.</remarks>
    public static int Explain(
        Invocation invocation, CallOutcome outcome, CallError? error, string ifUnknown = "read before you write again")
    {
        if (outcome == CallOutcome.Unavailable && error?.Exhausted == ExhaustedResource.Quota)
        {
            outcome = CallOutcome.Failed; // The cluster is healthy, so a script must not take this for an outage.
        }

        var reason = error is null ? outcome.ToString() : $"{error.Message} ({error.Code})";
        invocation.Shell.Tell(outcome switch
        {
            CallOutcome.NotFound => "not found",
            CallOutcome.VersionMismatch => $"version mismatch: {error?.Message}",
            CallOutcome.Unavailable when string.Equals(error?.Code, "unreachable", StringComparison.Ordinal) =>
                $"unavailable: {reason}. Nothing was written. "
                    + "Is the cluster running? `flotilla dev` starts one; --endpoint or FLOTILLA_ENDPOINT names another.",

            // The server's message often says already that nothing was written.
            CallOutcome.Unavailable when reason.Contains("nothing was", StringComparison.OrdinalIgnoreCase) => $"unavailable: {reason}",

            // An operator must act first, and the server's message says how.
            CallOutcome.Unavailable when error?.Code is "not_joined" or "replica_unavailable" =>
                $"unavailable: {reason}. Nothing was written.",
            CallOutcome.Unavailable => $"unavailable: {reason}. Nothing was written; try again.",
            CallOutcome.Unknown => $"outcome unknown: {reason}. The write may or may not have happened: {ifUnknown}.",
            _ when error is { Status: 401 } => $"failed: {reason}. Authenticate with --token-file or --cert.",
            _ => $"failed: {reason}",
        });
        return ExitCode.Of(outcome);
    }
}
