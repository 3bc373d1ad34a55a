using System.CommandLine;
using System.Globalization;
using Flotilla.Cli.Backup;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Load;
using Flotilla.Cli.Output;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Topology;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla backup</c>.</summary>
internal sealed class BackupCommand : CliCommand
{
    /// <summary>How often shards are read again at most, while slots keep moving.</summary>
    private const int MaxRounds = 8;

    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(200);

    private static readonly Toggle Verify = new("--verify", "Check that FILE is complete, and show what it contains");

    private static readonly Flag<string> Node = new(
        "--node", "NAME", "Read the shards of this node only from it; exports its side if replicas differ", Readers.NodeName);

    private readonly Argument<string> _file = new("FILE") { Description = "The backup file; replaced only when the new one is complete" };

    public BackupCommand()
        : base(
            "backup",
            "Writes all records of a cluster into one file while clients read and write. "
                + "The file has every write that was acknowledged before the backup began.",
            "flotilla backup monday.flotilla", "with progress on a terminal",
            "flotilla backup --verify monday.flotilla", "checks the file; needs no cluster")
    {
        Add(_file);
        Use(Verify, Node);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        var shell = invocation.Shell;
        var file = invocation.Argument(_file)!;
        if (file is "" or "-")
        {
            throw new UsageException(
                "a backup can't be written to standard output: give a FILE, and copy it when it is complete");
        }

        var node = invocation.TryGet(Node, out var named) ? named : null;
        if (invocation.Get(Verify))
        {
            if (node is not null)
            {
                throw new UsageException("--verify reads only the file: leave out --node");
            }

            using var reader = BackupReader.Open(file, shell.Time);
            var found = await CheckAsync(invocation, reader, "backup", file);
            if (found is null)
            {
                return ExitCode.Failed;
            }

            var exit = await ReportAsync(invocation, found, "whole:");
            var users = new BackedUpUsers(reader.Users);
            if (users.Count == 0)
            {
                return exit;
            }

            await shell.Err.WriteLineAsync($"{users.Count} users, who come back with restore --users:");
            foreach (var line in users.Lines(shell.Time.GetUtcNow()))
            {
                await shell.Err.WriteLineAsync(line);
            }

            return exit;
        }

        using var client = new FlotillaClient(CommonFlags.ClientOptions(invocation));
        var overview = await ClusterOverview.CollectAsync(client, shell.Stop);
        if (overview.Document is not { } cluster)
        {
            return CommonFlags.Explain(invocation, overview.Outcome, overview.Error);
        }

        var begun = shell.Time.GetUtcNow();
        var started = shell.Time.GetTimestamp();
        var clusterId = ulong.Parse(cluster.ClusterId, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture);
        var shards = cluster.Shards.Select(s => s.Id).Order().ToList();
        if (shards.Count == 0)
        {
            return CommonFlags.Explain(
                invocation, CallOutcome.Unavailable,
                new CallError("no_quorum", $"{cluster.Asked} has not learned yet which shards there are", 0));
        }

        if (node is not null && !cluster.Shards.Any(s => s.Voters.Contains(node, StringComparer.Ordinal)))
        {
            throw new UsageException($"--node {node} is a voter of no shard: flotilla status lists the nodes");
        }

        foreach (var problem in cluster.Problems.Where(p => node is null && p.Text.Contains("replicas differ", StringComparison.Ordinal)))
        {
            await shell.Err.WriteLineAsync($"flotilla backup: the file will hold only one side. {problem}");
        }

        using var source = new ShardSource(client.Options);
        using var backup = BackupFile.Create(file, new BackupHead(clusterId, begun.ToUnixTimeMilliseconds(), shards.Count));
        var progress = new ProgressLine(shell, Math.Max(1, cluster.Shards.Sum(s => s.Keys)), 0);
        var fetching = FetchAsync(invocation, client, source, backup, clusterId, shards, node);
        await progress.FollowAsync(fetching, () => (source.Records, source.Records));
        if (await fetching is { } reason)
        {
            return CommonFlags.Explain(invocation, CallOutcome.Unavailable, new CallError("unavailable", reason, 0));
        }

        shell.Stop.ThrowIfCancellationRequested();
        backup.Complete();
        var summary = new BackupSummary(
            file, cluster.ClusterId,
            begun.ToString("yyyy-MM-dd'T'HH:mm:ss.fff'Z'", CultureInfo.InvariantCulture),
            backup.Shards, source.Cover.Records, backup.Bytes, ContentDigest.Show(source.Cover.Content));
        return await ReportAsync(
            invocation, summary,
            string.Create(CultureInfo.InvariantCulture, $"backed up in {shell.Time.GetElapsedTime(started).TotalSeconds:0.0} s:"));
    }

    /// <summary>Checks the whole backup and shows progress. Reports a damaged backup and returns null.</summary>
    internal static async Task<BackupSummary?> CheckAsync(Invocation invocation, BackupReader reader, string command, string file)
    {
        var shell = invocation.Shell;
        var progress = new ProgressLine(shell, reader.Bytes, 0);
        try
        {
            // On another thread: reading a cached file never waits, and would block the progress line.
            var checking = Task.Run(() => reader.ReadAsync(null, null, null, null, shell.Stop), shell.Stop);
            await progress.FollowAsync(checking, () => (reader.Records, reader.Offset));
            return await checking;
        }
        catch (BackupDamagedException damage)
        {
            await shell.Err.WriteLineAsync(
                $"flotilla {command}: {file} can't be used: {damage.What} (byte {damage.Offset} of {reader.Bytes}). "
                    + "Nothing was written. Use another backup, or another copy of this one.");
            return null;
        }
    }

    private static async Task<int> ReportAsync(Invocation invocation, BackupSummary summary, string what)
    {
        var shell = invocation.Shell;
        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(shell.Out, summary);
        }

        await shell.Err.WriteLineAsync(string.Create(
            CultureInfo.InvariantCulture,
            $"{what} {summary.Records:N0} records of {summary.Shards} shards, {summary.Bytes:N0} bytes, "
                + $"begun {summary.BegunAt}, cluster {summary.ClusterId}, content {summary.Content}"));
        return ExitCode.Done;
    }

    /// <summary>
    /// Fetches every shard from any node that can provide it. Shards are read one after the other, so a slot that moves meanwhile
    /// may be missing from all images. Then its present owner is read again. Returns null, or the reason for a failure.
    /// </summary>
    private static async Task<string?> FetchAsync(
        Invocation invocation, FlotillaClient client, ShardSource source, BackupFile backup, ulong clusterId, IReadOnlyList<int> shards,
        string? only)
    {
        var (stop, time) = (invocation.Shell.Stop, invocation.Shell.Time);
        var patience = invocation.Get(CommonFlags.Timeout);
        var most = MaxRounds * shards.Count;
        var lastNew = time.MonotonicMs();
        while (true)
        {
            foreach (var shard in shards)
            {
                if (await FetchAsync(client, source, backup, new BackupShard(clusterId, shard), only, patience, stop) is { } reason)
                {
                    return reason;
                }

                lastNew = time.MonotonicMs();
            }

            var missing = source.Cover.Missing;
            if (missing.IsEmpty)
            {
                return null;
            }

            if (source.Cover.Images >= most || time.MonotonicMs() - lastNew > patience.TotalMilliseconds)
            {
                return $"{missing.Count} slots kept moving while the shards were read: try again when flotilla status shows no moves";
            }

            // The slot moved away before its shard was read, or it was frozen. Another shard owns it now, or will in a moment.
            await Task.Delay(RetryPause, time, stop);
            var status = await client.StatusAsync(stop);
            shards = status.Document is { } document
                ? [.. document.Shards.Where(s => s.Ranges.Any(range => Overlaps(missing, range))).Select(static s => s.Id).Order()]
                : [];
        }
    }

    private static bool Overlaps(SlotSet slots, int[] range) =>
        SlotSet.Of(Enumerable.Range(range[0], range[1] - range[0] + 1).Select(static i => new Slot((ushort)i))).Overlaps(slots);

    /// <summary>Fetches one shard. Also returns null if the shard is gone, because then other shards have its slots.</summary>
    private static async Task<string?> FetchAsync(
        FlotillaClient client, ShardSource source, BackupFile backup, BackupShard shard, string? only, TimeSpan patience,
        CancellationToken stop)
    {
        var time = client.Options.TimeProvider;
        for (var begun = time.MonotonicMs(); ;)
        {
            var reason = "no node is known that has it";
            var status = await client.StatusAsync(stop);
            if (status.Document is { Shards.Count: > 0 } known && known.Shards.All(s => s.Id != shard.Shard))
            {
                return null;
            }

            foreach (var node in status.Document is { } document ? Candidates(document, shard.Shard, only) : [])
            {
                reason = await source.TryFetchAsync(node.Id, node.Http, shard, backup, stop);
                if (reason is null)
                {
                    return null;
                }

                reason = $"node {node.Id}: {reason}";
            }

            if (time.MonotonicMs() - Math.Max(begun, source.LastNews) > patience.TotalMilliseconds)
            {
                return $"shard {shard.Shard} could not be read: {status.Error?.Message ?? reason}";
            }

            await Task.Delay(RetryPause, time, stop);
        }
    }

    /// <summary>
    /// The voters of a shard, the leader first: it has the newest state and need not ask for a read index. If <paramref name="only"/> is
    /// one of them, no other.
    /// </summary>
    private static IEnumerable<(string Id, HostPort Http)> Candidates(StatusDocument status, int shard, string? only)
    {
        var known = status.Shards.FirstOrDefault(s => s.Id == shard);
        var voters = known?.Voters ?? [];
        voters = only is not null && voters.Contains(only, StringComparer.Ordinal) ? [only] : voters;
        return status.Nodes
            .Where(n => voters.Contains(n.Id, StringComparer.Ordinal))
            .OrderByDescending(n => string.Equals(n.Id, known?.Leader, StringComparison.Ordinal)).ThenByDescending(n => n.Alive)
            .Select(n => (n.Id, Parsed: HostPort.TryParse(n.Http, out var http, out _) ? http : (HostPort?)null))
            .Where(n => n.Parsed is not null)
            .Select(n => (n.Id, n.Parsed!.Value));
    }
}
