using System.Globalization;
using Flotilla.Backup.Folders;
using Flotilla.Backup.Format;
using Flotilla.Backup.Reading;
using Flotilla.Backup.Stores;
using Flotilla.Backup.Transport;
using Flotilla.Contracts;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Creating;

/// <summary>The result of verifying a backup.</summary>
/// <param name="Summary">What the backup contains; null if it is damaged.</param>
/// <param name="Damage">Why the backup can't be restored; null if it is intact.</param>
internal sealed record BackupCheck(BackupSummary? Summary, string? Damage);

/// <summary>
/// Fetches all shards of a cluster into one file. The methods that write a backup throw <see cref="FetchFailedException"/> if a shard can't
/// be read. A "backup snapshot" is a consistent state of all shards, which the nodes keep while a backup reads it.
/// </summary>
/// <param name="client">Sends requests to the cluster.</param>
/// <param name="cluster">The cluster's shards and size.</param>
/// <param name="reporter">Receives the progress.</param>
/// <param name="stop">Cancels the backup.</param>
internal sealed class BackupRun(IClusterTransport client, BackupSource cluster, IReporter reporter, CancellationToken stop)
{
    private readonly ulong _clusterId = ulong.Parse(cluster.ClusterId, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture);
    private readonly TimeProvider _time = client.Options.TimeProvider;

    /// <summary>If not null, shards that have a replica on this node are read only from this node.</summary>
    public string? OnlyNode { get; init; }

    /// <summary>Whether each shard is read in its current state, without a backup snapshot, so that transactions may be split.</summary>
    public bool IgnoresTransactions { get; init; }

    /// <summary>The error for a new backup whose verification has found damage.</summary>
    public static StoreException FailedCheck(string damage) =>
        new($"the new backup has failed its check, and is not recorded. Check the disk or the object store: {damage}");

    /// <summary>Writes a full backup to a pipe. The summary calls the pipe <paramref name="name"/>.</summary>
    public async Task<BackupSummary> WriteToPipeAsync(Stream pipe, string name)
    {
        var head = NewHead();
        await using var upload = new PipeUpload(pipe);
        return await WriteAsync(upload, name, head, hasIndex: false, baseBackup: null);
    }

    /// <summary>Writes a full backup to a standalone file, which is verified before it replaces an older file of that name.</summary>
    public async Task<BackupSummary> WriteFileAsync(IStore store, string name)
    {
        var head = NewHead();
        await using var upload = await store.CreateCheckedAsync(name, cluster.ExpectedBytes, RequireIntactAsync, stop);
        return await WriteAsync(upload, store.PathOf(name), head, hasIndex: false, baseBackup: null);

        async Task RequireIntactAsync(IStoredFile file)
        {
            if (await CheckAsync(StoredBackup.OpenAsync($"the new {store.PathOf(name)}", file, null, stop)) is { Damage: { } damage })
            {
                throw FailedCheck(damage);
            }
        }
    }

    /// <summary>Writes a backup into a folder of backups, with an index that lets later backups build on it. Does not verify it.</summary>
    /// <param name="store">The folder.</param>
    /// <param name="name">The name of the new file.</param>
    /// <param name="baseBackup">The base of an incremental backup; null for a full backup.</param>
    public async Task<BackupSummary> WriteToFolderAsync(IStore store, string name, StoredBackup? baseBackup)
    {
        var head = NewHead();
        await using var upload = await store.CreateAsync(name, cluster.ExpectedBytes, stop);
        return await WriteAsync(upload, store.PathOf(name), head, hasIndex: true, baseBackup);
    }

    /// <summary>Verifies a backup and all backups that it builds on.</summary>
    public Task<BackupCheck> CheckAsync(IStore store, string name) => CheckAsync(StoredBackup.OpenAsync(store, name, stop));

    private BackupHead NewHead() => new(_clusterId, _time.UtcMs(), cluster.Shards.Count);

    private async Task<BackupSummary> WriteAsync(IUpload upload, string path, BackupHead head, bool hasIndex, StoredBackup? baseBackup)
    {
        using var backup = await BackupWriter.BeginAsync(upload, head, hasIndex, baseBackup, stop);
        using var source = new ShardSource(client.Options)
        {
            UsesFingerprints = !IgnoresTransactions,
            SkipsDigest = hasIndex,
        };
        var fetching = FetchAsync(source, backup);
        await reporter.FollowAsync(fetching, () => new Progress(ProgressStage.Fetching, source.Records, cluster.ExpectedRecords));
        if (await fetching is { } failure)
        {
            throw new FetchFailedException(failure);
        }

        backup.IgnoresTransactions = IgnoresTransactions;
        await backup.CompleteAsync(stop);
        var summary = BackupSummary.Of(path, head, backup.Shards, source.Cover, backup.Bytes, baseBackup?.Path);
        return summary with { IgnoresTransactions = IgnoresTransactions };
    }

    private async Task<BackupCheck> CheckAsync(Task<StoredBackup> opening)
    {
        try
        {
            using var backup = await opening;
            using var reader = new BackupReader(backup, default);
            return new BackupCheck(await reader.CheckAsync(reporter, stop), Damage: null);
        }
        catch (Exception problem) when (BackupFolder.IsDamage(problem))
        {
            return new BackupCheck(Summary: null, BackupFolder.Describe(problem));
        }
    }

    /// <summary>Fetches all shards into the file. Returns null, or why that has failed.</summary>
    private async Task<string?> FetchAsync(ShardSource source, BackupWriter backup)
    {
        if (IgnoresTransactions)
        {
            return await new SeparateFetcher(client, source, backup, OnlyNode).FetchAsync(_clusterId, [.. cluster.Shards.Order()], stop);
        }

        using var fetcher = new SnapshotFetcher(client, source, backup, OnlyNode);
        return await fetcher.FetchAsync(_clusterId, stop);
    }
}
