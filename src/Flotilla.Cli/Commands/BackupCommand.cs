using System.CommandLine;
using System.Globalization;
using Flotilla.Cli.Backup;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Load;
using Flotilla.Cli.Output;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Raft.Membership;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli.Commands;

/// <summary><c>flotilla backup</c>.</summary>
internal sealed class BackupCommand : CliCommand
{
    private static readonly Toggle Verify = new("--verify", "Check that FILE is complete, and show what it contains");

    private static readonly Flag<string> Node = new(
        "--node", "NAME", "Read the shards of this node only from it; exports its side if replicas differ", Readers.NodeName);

    private static readonly Toggle IgnoreTransactions = new(
        "--ignore-transactions", "Do not wait for transactions that are stuck; the file may then hold half of any transaction");

    private readonly Argument<string> _file = new("FILE") { Description = "The backup file; replaced only when the new one is complete" };

    public BackupCommand()
        : base(
            "backup",
            "Writes all records of a cluster into one file while clients read and write. "
                + "The file has every write that was acknowledged before the backup began, and never half a transaction.",
            "flotilla backup monday.flotilla", "with progress on a terminal",
            "flotilla backup --verify monday.flotilla", "checks the file; needs no cluster")
    {
        Add(_file);
        Use(Verify, Node, IgnoreTransactions);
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
            if (node is not null || invocation.Get(IgnoreTransactions))
            {
                throw new UsageException($"--verify reads only the file: leave out {(node is null ? "--ignore-transactions" : "--node")}");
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
        var fetching = FetchAsync(cluster.FormatLevel >= FormatLevel.Transactions, invocation.Get(IgnoreTransactions));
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

        async Task<string?> FetchAsync(bool hasTransactions, bool ignoresThem)
        {
            if (!hasTransactions || ignoresThem)
            {
                var separate = new SeparateFetcher(client, source, backup, node, hasTransactions ? "none" : null);
                var failure = await separate.FetchAsync(clusterId, shards, shell.Stop);

                // If the upgrade was finished meanwhile, transactions may have begun.
                if (failure is not null || ignoresThem || source.Level < FormatLevel.Transactions)
                {
                    return failure;
                }
            }

            using var fetcher = new ViewFetcher(client, source, backup, node);
            return await fetcher.FetchAsync(clusterId, shell.Stop);
        }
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
}
