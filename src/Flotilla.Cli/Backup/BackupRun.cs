using System.Globalization;
using Flotilla.Cli.Backup.Format;
using Flotilla.Cli.Backup.Stores;
using Flotilla.Cli.Load;
using Flotilla.Cli.Status;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Primitives;
using Flotilla.Wire.Backups;

namespace Flotilla.Cli.Backup;

/// <summary>What a backup holds, or else why it can't be restored.</summary>
internal sealed record BackupCheck(BackupSummary? Summary, string? Damage);

/// <summary>Fetches all shards of a cluster into one file, and shows the progress.</summary>
/// <param name="shell">The command's shell.</param>
/// <param name="client">The client for the cluster.</param>
/// <param name="cluster">The cluster's status, fetched just before.</param>
/// <param name="only">If not null, shards that have a replica on this node are read only from this node.</param>
/// <param name="ignoresTransactions">Reads each shard in its current state, without a backup snapshot.</param>
internal sealed class BackupRun(Shell shell, FlotillaClient client, ClusterOverview cluster, string? only, bool ignoresTransactions)
{
    private readonly ulong _clusterId = ulong.Parse(cluster.ClusterId, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture);

    /// <summary>Why not all shards could be fetched, or null.</summary>
    public string? Failure { get; private set; }

    /// <summary>
    /// Writes the backup to a store, or to standard output if the store is null. Returns null after a <see cref="Failure"/>.
    /// </summary>
    /// <remarks>
    /// A standalone file, unlike one in a folder of backups, has no index, and is verified before it replaces an older file.
    /// </remarks>
    public async Task<BackupSummary?> WriteAsync(IStore? store, string name, bool isOfMany, StoredBackup? earlier)
    {
        var head = new BackupHead(_clusterId, shell.Time.UtcMs(), cluster.Shards.Count);
        await using var upload = await BeginAsync(store, name, isOfMany);
        using var backup = await BackupWriter.BeginAsync(upload, head, hasIndex: isOfMany, earlier, shell.Stop);
        using var source = new ShardSource(client.Options)
        {
            UsesFingerprints = cluster.FormatLevel >= FormatLevel.Fingerprints && !ignoresTransactions,
            SkipsDigest = isOfMany,
        };
        var fetching = FetchAsync(source, backup);
        var isCounted = cluster.Shards.All(static shard => shard.Replicas.Count > 0);
        var progress = new ProgressLine(shell, isCounted ? cluster.Shards.Sum(static shard => shard.Keys) : 0, 0);
        await progress.FollowAsync(fetching, () => (source.Records, source.Records));
        if ((Failure = await fetching) is not null)
        {
            return null;
        }

        backup.IgnoresTransactions = ignoresTransactions;
        await backup.CompleteAsync(shell.Stop);
        var summary = BackupSummary.Of(store?.PathOf(name) ?? name, head, backup.Shards, source.Cover, backup.Bytes, earlier?.Path);
        return summary with { IgnoresTransactions = ignoresTransactions };
    }

    /// <summary>Verifies a backup and all backups that it builds on.</summary>
    public Task<BackupCheck> CheckAsync(IStore store, string name) => CheckAsync(StoredBackup.OpenAsync(store, name, shell.Stop));

    /// <summary>The error for a new backup whose check has found damage.</summary>
    public static StoreException FailedCheck(string damage) =>
        new($"the new backup has failed its check, and is not recorded. Check the disk or the object store: {damage}");

    private async Task<IUpload> BeginAsync(IStore? store, string name, bool isOfMany)
    {
        if (store is null)
        {
            return new PipeUpload(shell.StrictOut?.Invoke() ?? shell.StdOut);
        }

        var expectedBytes = Math.Max(cluster.Shards.Sum(static shard => shard.Bytes), cluster.LastBackup?.Bytes ?? 0);
        return isOfMany
            ? await store.CreateAsync(name, expectedBytes, shell.Stop)
            : await store.CreateCheckedAsync(name, expectedBytes, RequireSoundAsync, shell.Stop);

        async Task RequireSoundAsync(IStoredFile file)
        {
            if (await CheckAsync(StoredBackup.OpenAsync($"the new {store.PathOf(name)}", file, null, shell.Stop)) is { Damage: { } damage })
            {
                throw FailedCheck(damage);
            }
        }
    }

    private async Task<BackupCheck> CheckAsync(Task<StoredBackup> opening)
    {
        try
        {
            using var backup = await opening;
            using var reader = new BackupReader(backup, default, shell.Time);
            return new BackupCheck(await reader.CheckAsync(shell), Damage: null);
        }
        catch (Exception problem) when (BackupFolder.IsUnsound(problem))
        {
            return new BackupCheck(Summary: null, BackupFolder.Describe(problem));
        }
    }

    private async Task<string?> FetchAsync(ShardSource source, BackupWriter backup)
    {
        var hasTransactions = cluster.FormatLevel >= FormatLevel.Transactions;
        if (!hasTransactions || ignoresTransactions)
        {
            var separate = new SeparateFetcher(client, source, backup, only, hasTransactions ? "none" : null);
            var failure = await separate.FetchAsync(_clusterId, [.. cluster.Shards.Select(static shard => shard.Id).Order()], shell.Stop);

            // If the upgrade was finished meanwhile, transactions may have begun.
            if (failure is not null || ignoresTransactions || source.Level < FormatLevel.Transactions)
            {
                return failure;
            }
        }

        using var fetcher = new SnapshotFetcher(client, source, backup, only);
        return await fetcher.FetchAsync(_clusterId, shell.Stop);
    }
}
