using System.CommandLine;
using System.Globalization;
using Flotilla.Backup.Creating;
using Flotilla.Backup.Folders;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Restoring;
using Flotilla.Backup.Stores;
using Flotilla.Backup.Transport;
using Flotilla.Cli.Backups;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Server;

namespace Flotilla.Cli.Commands;

/// <summary>
/// <c>flotilla backup</c>: creates a backup, verifies one, or lists those in a folder. This class checks the flags and prints the results.
/// <see cref="BackupRun"/> fetches the records, and <see cref="FolderBackup"/> manages a folder of backups.
/// </summary>
internal sealed class BackupCommand : CliCommand
{
    private static readonly Toggle Verify = new("--verify", "Check that a backup is complete, and show what it contains");
    private static readonly Toggle List = new("--list", "List the backups in a folder") { IsOnlyTyped = true };
    private static readonly Toggle Incremental = new("--incremental", "Store only what has changed since the last backup in the folder");

    private static readonly Flag<int> FullEvery = new(
        "--full-every", "N", "With --incremental, every Nth backup is a full one", Readers.Number(1, BackupName.LongestChain), "7");

    private static readonly Flag<int> Keep = new(
        "--keep", "N",
        "After the backup, delete this cluster's backups in the folder, except the newest N and the backups that they "
            + "depend on [default: keep all]",
        Readers.Number(1, 100_000));

    private static readonly Flag<string> Node = new(
        "--node", "NAME",
        "Read the shards that this node hosts from this node only. Use it to export the node's data if replicas have diverged",
        Readers.NodeName);

    private static readonly Toggle IgnoreTransactions = new(
        "--ignore-transactions", "Do not wait for stuck transactions. Any transaction may then be only partly in the backup");

    private readonly Argument<string> _place = new("PLACE")
    {
        Description = "Where to write the backup: a file, a folder (with a trailing /), or - for a pipe. "
            + "A file or folder can also be in S3: s3://BUCKET/…",
    };

    public BackupCommand()
        : base(
            "backup",
            "Backs up all records of a cluster to one compressed file. Clients can keep reading and writing. "
                + "The backup contains every write that was acknowledged before it began, and never a partial transaction.",
            "flotilla backup monday.flotilla", "replaces the file only when the new backup is complete",
            "flotilla backup s3://shop/nightly/ --incremental --keep 14", "a nightly incremental backup that keeps the newest 14",
            "flotilla backup --verify monday.flotilla", "checks the file; needs no cluster")
    {
        Add(_place);
        Use(Incremental, FullEvery, Keep, List, Verify, Node, IgnoreTransactions);
        Use(S3Flags.ForReading);
        Use(S3Flags.ForWriting);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override async Task<int> RunAsync(Invocation invocation)
    {
        using var place = BackupPlace.Of(invocation, invocation.Argument(_place)!);
        if (RefusalOf(invocation, place) is { } refusal)
        {
            throw new UsageException(refusal);
        }

        if (invocation.Get(List))
        {
            return await ListAsync(invocation, place.Folder!);
        }

        return invocation.Get(Verify) ? await VerifyAsync(invocation, place) : await BackUpAsync(invocation, place);
    }

    private static string? RefusalOf(Invocation invocation, BackupPlace place)
    {
        // The flag that makes the command only read backups; null if the command creates one.
        var readOnlyFlag = Array.Find<Toggle>([List, Verify], invocation.Get);
        Flag[] forWriting = [Incremental, FullEvery, Keep, Node, IgnoreTransactions, .. S3Flags.ForWriting];

        // --verify is among the conflicting flags because it can't be combined with --list.
        var conflicting = forWriting.Prepend(Verify).Where(flag => flag != readOnlyFlag);
        if (readOnlyFlag is not null && conflicting.FirstOrDefault(invocation.IsTyped) is { } other)
        {
            return $"{readOnlyFlag.Name} does not create a backup: leave out {other.Name}";
        }

        var folderFlag = readOnlyFlag == List ? List : Array.Find<Flag>([Incremental, FullEvery, Keep], invocation.IsTyped);
        if (place.Folder is null && folderFlag is not null)
        {
            return $"{folderFlag.Name} needs a folder of backups: end its name with /";
        }

        if (invocation.IsTyped(FullEvery) && !invocation.Get(Incremental))
        {
            return $"{FullEvery.Name} needs {Incremental.Name}";
        }

        var writesToPipe = readOnlyFlag is null && place.Store is null;
        if (writesToPipe && invocation.Shell.OutIsTerminal)
        {
            return "a backup is not written to a terminal: give a file, or a pipe to another command";
        }

        return writesToPipe && CommonFlags.Json(invocation) ? "the backup itself goes to standard output: leave out --output json" : null;
    }

    private static async Task<int> ListAsync(Invocation invocation, IStore store)
    {
        var folder = await BackupFolder.ListAsync(store, invocation.Shell.Stop);
        if (folder.Backups.Count == 0)
        {
            throw new FileNotFoundException($"there is no backup in {store.PathOf("")}");
        }

        foreach (var (name, bytes) in folder.Backups)
        {
            var isIncremental = name.Step > 0; // A chain of backups begins with a full one, at step 0.
            var listed = new ListedBackup(store.PathOf(name.Text), name.Series, $"{name.Begun.UtcDateTime:s}Z", isIncremental, bytes);
            if (CommonFlags.Json(invocation))
            {
                Json.WriteLine(invocation.Shell.Out, listed);
            }
            else
            {
                await invocation.Shell.Out.WriteLineAsync($"{listed.File}\t{(listed.Incremental ? "incremental" : "full")}\t{bytes}");
            }

            if (!folder.IsWhole(name))
            {
                invocation.Warn($"{name.Text} can't be restored, since a backup before it is missing");
            }
        }

        return ExitCode.Done;
    }

    private static async Task<int> VerifyAsync(Invocation invocation, BackupPlace place)
    {
        var shell = invocation.Shell;
        var output = new BackupOutput(invocation);
        using var backup = await place.OpenAsync(shell);
        using var reader = new BackupReader(backup, default);
        var summary = await reader.CheckAsync(output, shell.Stop);

        // Checksums can't show whether a Redis hash or collection is well-formed, so read such a backup again and decode them.
        // Without a cluster the time is not known, so no record counts as expired.
        if (reader.Extremes.HasRedisTypes)
        {
            using var validator = new RecordValidator(
                new RestoreTarget(), selection: default, nowMs: 0,
                (key, reason) => shell.Err.WriteLine($"flotilla: {Printable.Field(key)}: {reason}"));
            using var decodingReader = validator.ReaderOf(backup, reader.Cover, shell.Stop);
            await decodingReader.CheckAsync(output, shell.Stop);
            if (validator.Refused > 0)
            {
                await shell.Err.WriteLineAsync($"flotilla: {validator.Refused:N0} records of {summary.File} can't be restored");
                return ExitCode.Failed;
            }
        }

        await ReportAsync(invocation, summary, summary.IgnoresTransactions ? "undamaged:" : "whole:");
        if (new BackedUpUsers(reader.Users) is { Count: > 0 } users)
        {
            await shell.Err.WriteLineAsync($"{users.Count} users, which restore --users can restore:");
            foreach (var line in users.Lines(DateTimeOffset.FromUnixTimeMilliseconds(backup.Head.BegunAtMs)))
            {
                await shell.Err.WriteLineAsync(line);
            }
        }

        return ExitCode.Done;
    }

    private static async Task<int> BackUpAsync(Invocation invocation, BackupPlace place)
    {
        var shell = invocation.Shell;
        if (place.Folder is null)
        {
            invocation.WarnOfUnused([Incremental, FullEvery, Keep], "a folder of backups, whose name ends with /");
        }

        var options = CommonFlags.ClientOptions(invocation);
        await using var time = new ClusterTime(options, invocation.Warn);
        using var client = new FlotillaClient(options with { TimeProvider = time });
        var overview = await ClusterOverview.CollectAsync(client, shell.Stop);
        if (overview.Document is not { } cluster)
        {
            return CommonFlags.Explain(invocation, overview.Outcome, overview.Error);
        }

        if (cluster.Shards.Count == 0)
        {
            return CommonFlags.Explain(
                invocation, CallOutcome.Unavailable,
                new CallError("no_quorum", $"{cluster.Asked} has not learned yet which shards there are", 0));
        }

        // The time in a backup's name helps to decide which backups --keep may delete.
        if (await time.StartAsync(shell.Stop) is { Document: null } noTime)
        {
            return CommonFlags.Explain(invocation, noTime.Outcome, noTime.Error);
        }

        if (cluster.HasOldData)
        {
            shell.Tell($"flotilla: the cluster has format level {cluster.FormatLevel}: back it up with the flotilla of its own release");
            return ExitCode.Failed;
        }

        var run = new BackupRun(new ClientTransport(client), SourceOf(cluster), new BackupOutput(invocation), shell.Stop)
        {
            OnlyNode = NodeOf(invocation, cluster),
            IgnoresTransactions = invocation.Get(IgnoreTransactions),
        };
        try
        {
            return place.Folder is { } folder
                ? await AddToFolderAsync(invocation, client, run, folder)
                : await WriteAsync(invocation, client, run, place);
        }
        catch (FetchFailedException failure)
        {
            return CommonFlags.Explain(invocation, CallOutcome.Unavailable, new CallError("unavailable", failure.Message, 0));
        }
    }

    private static BackupSource SourceOf(ClusterOverview cluster)
    {
        var hasEveryShardAnswered = cluster.Shards.All(static shard => shard.Replicas.Count > 0);
        return new BackupSource(
            cluster.ClusterId,
            [.. cluster.Shards.Select(static shard => shard.Id)],
            ExpectedRecords: hasEveryShardAnswered ? cluster.Shards.Sum(static shard => shard.Keys) : 0,
            ExpectedBytes: Math.Max(cluster.Shards.Sum(static shard => shard.Bytes), cluster.LastBackup?.Bytes ?? 0));
    }

    private static async Task<int> WriteAsync(Invocation invocation, FlotillaClient client, BackupRun run, BackupPlace place)
    {
        var shell = invocation.Shell;
        var started = shell.Time.GetTimestamp();
        var summary = place.Store is { } store
            ? await run.WriteFileAsync(store, place.Name)
            : await run.WriteToPipeAsync(shell.StrictOut?.Invoke() ?? shell.StdOut, place.Name);
        await ReportAsync(invocation, summary, BackedUpHeading(shell, started));
        var id = BackupName.NewId(DateTimeOffset.Parse(summary.BegunAt, CultureInfo.InvariantCulture));
        await LastBackup.ReportAsync(shell, client, new(id, Folder: null), summary.Bytes, series: null, replaces: null);
        return ExitCode.Done;
    }

    private static async Task<int> AddToFolderAsync(Invocation invocation, FlotillaClient client, BackupRun run, IStore store)
    {
        var shell = invocation.Shell;
        var started = shell.Time.GetTimestamp();
        var id = BackupName.NewId(client.Options.TimeProvider.GetUtcNow());
        var folder = await BackupFolder.ListAsync(store, shell.Stop);

        // Register the backup's ID, so that the cluster later recognizes the file as its own. The result is ignored, so that a cluster that
        // can't write is still backed up. The final report sends the ID again, and warns if that fails.
        _ = await client.BeginBackupAsync(id, shell.Stop);
        var status = await client.StatusAsync(shell.Stop);
        if (status.Document is null)
        {
            return CommonFlags.Explain(invocation, status.Outcome, status.Error);
        }

        // Several clusters may share a folder. A "series" is the ID in the file names that marks the backups of one cluster.
        var ownBackups = new OwnBackups(status.Document.LastBackup ?? LastBackupDocument.None, folder.Names);
        var backup = new FolderBackup(store, ownBackups, id, new BackupOutput(invocation), shell.Stop);

        // A chain is a full backup with the incremental ones that build on it. A length of 1 makes every backup a full one.
        var longestChain = invocation.Get(Incremental) ? invocation.Get(FullEvery) : 1;
        var summary = await backup.AddAsync(run, folder, longestChain);
        await ReportAsync(invocation, summary, BackedUpHeading(shell, started));
        await LastBackup.ReportAsync(shell, client, new(id, folder.Id), summary.Bytes, backup.NewSeries, ownBackups.Series);
        if (invocation.TryGet(Keep, out var keep))
        {
            await backup.PruneAsync(run, keep, longestChain);
        }

        return ExitCode.Done;
    }

    private static string BackedUpHeading(Shell shell, long started) =>
        string.Create(CultureInfo.InvariantCulture, $"backed up in {shell.Time.GetElapsedTime(started).TotalSeconds:0.0} s:");

    /// <summary>The node that <c>--node</c> names. Without that flag, returns null, and warns if replicas have diverged.</summary>
    private static string? NodeOf(Invocation invocation, ClusterOverview cluster)
    {
        if (invocation.TryGet(Node, out var node))
        {
            return cluster.Shards.Any(shard => shard.Voters.Contains(node, StringComparer.Ordinal))
                ? node
                : throw new UsageException($"--node {node} is not a voter of any shard: flotilla status lists the nodes");
        }

        foreach (var problem in cluster.Problems.Where(static p => p.Kind == StatusKinds.ReplicasDiffer))
        {
            invocation.Shell.Err.WriteLine($"flotilla backup: the file will contain only one side of the diverged replicas. {problem}");
        }

        return null;
    }

    private static async Task ReportAsync(Invocation invocation, BackupSummary summary, string heading)
    {
        var shell = invocation.Shell;
        summary.WarnOfTransactions(invocation.Warn);
        if (CommonFlags.Json(invocation))
        {
            Json.WriteLine(shell.Out, summary);
        }

        await shell.Err.WriteLineAsync(string.Create(
            CultureInfo.InvariantCulture,
            $"{heading} {summary.Records:N0} records of {summary.Shards} shards, "
                + $"{summary.Bytes:N0} bytes{(summary.Base is null ? "" : " of changes")}, "
                + $"begun {summary.BegunAt}, cluster {summary.ClusterId}, content {summary.Content}"));
    }
}
