using System.Text;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Primitives;
using Flotilla.Server;
using Flotilla.Server.Insight;

namespace Flotilla.Cli.Commands;

/// <summary>
/// The base of the commands that show what causes load or takes space: <c>slowlog</c>, <c>hot-keys</c>, <c>clients</c> and <c>sizes</c>.
/// Each prints the top rows of a list, optionally only for the keys under a prefix.
/// </summary>
internal abstract class InsightCommand : CliCommand
{
    protected InsightCommand(string name, string description, params string[] examples)
        : base(name, description, examples) => Use([Prefix, Limit, .. CommonFlags.Client]);

    protected static Flag<int> Limit { get; } =
        new("--limit", "N", "Print at most this many rows", Readers.Number(1, Traffic.MaxRows), "20");

    private static Flag<string> Prefix { get; } = new("--prefix", "TEXT", "Include only keys with this prefix", Readers.Text, "");

    protected static byte[] PrefixOf(Invocation invocation) => Encoding.UTF8.GetBytes(invocation.Get(Prefix));

    /// <summary>A key or prefix, which the server sends either as text or, if it is binary, as base64. A dash if there is none.</summary>
    protected static string Show(string? text, string? base64) => text ?? (base64 is null ? "-" : $"base64:{base64}");

    protected static string Share(long part, long all) => $"{100.0 * part / Math.Max(1, all):0.0} %";
}

/// <summary><c>flotilla slowlog</c>, <c>hot-keys</c> and <c>clients</c>: each prints one list of <c>/traffic</c>.</summary>
internal sealed class TrafficCommand(string name, Func<TrafficDocument, Grid[]> tables, string description, params string[] examples)
    : InsightCommand(name, description, examples)
{
    public static TrafficCommand[] Make() =>
    [
        new("slowlog", SlowTables, "Prints the recent slow requests of all nodes and routers, newest first.",
            "flotilla slowlog --limit 100 --prefix jobs:", "up to 100 slow requests for keys that begin with jobs:"),
        new("hot-keys", KeyTable, "Prints the keys with the most requests in the last minute.",
            "flotilla hot-keys --prefix '{redis:1}'", "the hot keys of Redis database 1"),
        new("clients", ClientTable, "Prints the clients with the most requests in the last minute.",
            "flotilla clients --prefix stock:42", "shows which clients use this key"),
    ];

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        // The queried node collects the lists of all other nodes before it answers, so one attempt gets most of the timeout.
        var shell = invocation.Shell;
        var options = CommonFlags.WithAttemptTimeout(CommonFlags.ClientOptions(invocation));
        using var client = new FlotillaClient(options with { ReadAttemptTimeout = options.Timeout * 0.7 });
        var (outcome, traffic, error) = await client.TrafficAsync(PrefixOf(invocation), invocation.Get(Limit), shell.Stop);
        if (traffic is null)
        {
            return CommonFlags.Explain(invocation, outcome, error);
        }

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(shell.Out, traffic);
        }
        else
        {
            Array.ForEach(tables(traffic), table => table.Write(shell));
        }

        if (traffic.Missing.Count > 0)
        {
            invocation.Warn(
                $"no answer from {Printable.Field(string.Join(", ", traffic.Missing))}: requests sent there are missing. "
                    + "If that is due to overload, allow more time with --timeout");
        }

        return ExitCode.Done;
    }

    private static Grid[] SlowTables(TrafficDocument traffic)
    {
        var grid = new Grid("Slow requests", "time (UTC)", "ms", "node", "command", "key", "batch", "address", "user", "name")
        {
            Spare = ["batch", "node", "user"],
        };
        foreach (var slow in traffic.Slow)
        {
            grid.Add(
            [
                $"{DateTimeOffset.FromUnixTimeMilliseconds(slow.TimeMs):MM-dd HH:mm:ss}", $"{slow.Micros / 1000}", slow.Node ?? "-",
                $"{slow.Command} {ShortSha(slow.Script)} {slow.ScriptTitle}".TrimEnd(), Show(slow.Key, slow.KeyBase64), $"{slow.Batch}",
                .. CellsOf(slow.Client),
            ]);
        }

        // A separate table, because a terminal would wrap a full SHA-1 in the first one.
        var scripts = new Grid("Their scripts", "SHA-1", "title");
        var scriptsOfSlowRequests = traffic.Slow.Where(static slow => slow.Script is not null)
            .Select(static slow => (slow.Script!, slow.ScriptTitle));
        foreach (var (sha, title) in scriptsOfSlowRequests.Distinct())
        {
            scripts.Add(sha, title ?? "-");
        }

        var refusals = new Grid("Refused at a limit", "command", "limit");
        var refused = traffic.Slow.Where(static slow => slow.Limit is not null)
            .Select(static slow => (Command: $"{slow.Command} {ShortSha(slow.Script)}".TrimEnd(), Limit: slow.Limit!)).Distinct().ToList();
        refused.ForEach(refusal => refusals.Add(refusal.Command, refusal.Limit));
        List<Grid> grids = [grid];
        if (scriptsOfSlowRequests.Any())
        {
            grids.Add(scripts);
        }

        if (refused.Count > 0)
        {
            grids.Add(refusals);
        }

        return [.. grids];
    }

    private static string? ShortSha(string? scriptSha) => scriptSha?[..8];

    private static Grid[] KeyTable(TrafficDocument traffic)
    {
        var grid = new Grid("Hot keys", "requests", "writes", "share", "key") { Caption = CaptionOf(traffic) };
        foreach (var key in traffic.Keys)
        {
            grid.Add([.. CellsOf(traffic, key.Requests, key.Writes), Show(key.Key, key.KeyBase64)]);
        }

        return [grid];
    }

    private static Grid[] ClientTable(TrafficDocument traffic)
    {
        var grid = new Grid("Clients", "requests", "writes", "share", "protocol", "address", "user", "name")
        {
            Caption = CaptionOf(traffic),
        };
        foreach (var (client, requests, writes) in traffic.Clients)
        {
            grid.Add([.. CellsOf(traffic, requests, writes), client.Protocol, .. CellsOf(client)]);
        }

        return [grid];
    }

    private static string CaptionOf(TrafficDocument traffic) =>
        $"{traffic.Requests} requests in the last minute{(traffic.IsEstimate ? ", estimated from a sample" : "")}";

    private static string[] CellsOf(TrafficDocument traffic, long requests, long writes) =>
        [.. new[] { requests, writes }.Select(count => traffic.IsEstimate ? $"~{count}" : $"{count}"), Share(requests, traffic.Requests)];

    private static string[] CellsOf(ClientDocument client) =>
        [client.ForwardedFor is { } origin ? $"{client.Address} for {origin}" : client.Address, client.User ?? "-", client.Name ?? "-"];
}

/// <summary><c>flotilla sizes</c>.</summary>
internal sealed class SizesCommand() : InsightCommand(
    "sizes",
    "Prints the largest key prefixes and records. "
        + "The nodes read every record under the prefix, so the default timeout of this command is one hour.",
    "flotilla sizes", "groups by the first segment of the key, and by Redis database",
    "flotilla sizes --prefix user/", "groups by the segment after user/")
{
    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var (shell, options) = (invocation.Shell, CommonFlags.ClientOptions(invocation));
        using var probe = new FlotillaClient(options);
        if (await probe.ConfigAsync(shell.Stop) is { Document: null } failed)
        {
            return CommonFlags.Explain(invocation, failed.Outcome, failed.Error); // Fail early, not after the one-hour timeout.
        }

        var timeout = invocation.Has(CommonFlags.Timeout) ? options.Timeout : TimeSpan.FromHours(1);
        using var client = new FlotillaClient(options with { Timeout = timeout, ReadAttemptTimeout = timeout });
        var (outcome, sizes, error) = await client.SizesAsync(PrefixOf(invocation), invocation.Get(Limit), shell.Stop);
        if (sizes is null)
        {
            return CommonFlags.Explain(invocation, outcome, error);
        }

        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(shell.Out, sizes);
        }
        else
        {
            WriteTables(shell, sizes);
        }

        foreach (var warning in sizes.Warnings)
        {
            invocation.Warn(Printable.Field(warning));
        }

        return ExitCode.Done;
    }

    private static void WriteTables(Shell shell, SizesDocument sizes)
    {
        var prefixes = new Grid("Largest prefixes", "size", "share", "keys", "prefix");
        foreach (var row in sizes.Prefixes.Append(new PrefixSize("(all)", null, sizes.Keys, sizes.Bytes)))
        {
            prefixes.Add(ByteSize.Text(row.Bytes), Share(row.Bytes, sizes.Bytes), $"{row.Keys}", Show(row.Prefix, row.PrefixBase64));
        }

        var records = new Grid("Largest records", "size", "share", "type", "key");
        foreach (var row in sizes.Largest)
        {
            records.Add(ByteSize.Text(row.Bytes), Share(row.Bytes, sizes.Bytes), row.Type, Show(row.Key, row.KeyBase64));
        }

        prefixes.Write(shell);
        records.Write(shell);
    }
}
