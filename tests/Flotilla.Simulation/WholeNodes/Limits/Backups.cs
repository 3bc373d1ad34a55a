using Flotilla.Backup.Creating;
using Flotilla.Backup.Format;
using Flotilla.Backup.Stores;
using Flotilla.Client;
using Flotilla.Machines;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Wire.Backups;

namespace Flotilla.Simulation.WholeNodes.Limits;

/// <summary>The file of a backup, with the times between which its backup snapshot was taken.</summary>
internal sealed record MadeBackup(byte[] File, TimeSpan Begun, TimeSpan Ended);

/// <summary>
/// Makes backups while the clients write. The code of <c>flotilla backup</c> fetches the shards and writes the file. Only the requests for
/// the backup snapshot are our own, since the command's client needs real sockets.
/// </summary>
internal sealed class Backups(WholeRun run)
{
    public List<MadeBackup> Made { get; } = [];

    /// <summary>Tries every few seconds during the faults. If none has succeeded, the healed cluster must give one.</summary>
    public async Task RunAsync()
    {
        var cluster = run.Supervisor.Nodes[0].Gateway.Status.ClusterId;
        while (Made.Count == 0 || !run.FaultsAreOver)
        {
            await run.PauseAsync(3);
            var mustSucceed = run.IsHealed;
            var failure = await TryAsync(cluster);
            run.World.Say($"BACKUP {failure ?? "is made"}");
            run.Count(failure is null ? "backup" : "backup failed");
            WholeRun.Require(failure is null || !mustSucceed, $"Healing: all seems well, but a backup {failure}");
        }
    }

    private async Task<string?> TryAsync(ulong cluster)
    {
        var begun = run.World.Now;
        var endpoint = run.AnyHttp();
        var view = await HttpCall.SendAsync(endpoint, HttpMethod.Post, "/backup");
        var ended = run.World.Now;
        if (view.Status != 200)
        {
            return $"gets no backup snapshot: {view}";
        }

        await run.PauseAsync(0.5); // Lets writes and faults happen while the backup snapshot is open.
        await using var file = new MemoryStream();
        var failure = await FetchAsync(cluster, view, file);
        _ = await HttpCall.SendAsync(endpoint, HttpMethod.Delete, $"/backup?view={view["view"]}");
        if (failure is null)
        {
            Made.Add(new MadeBackup(file.ToArray(), begun, ended));
        }

        return failure;
    }

    private async Task<string?> FetchAsync(ulong cluster, HttpReply view, Stream file)
    {
        var shards = view.Json["shards"]!.AsArray();
        var head = new BackupHead(cluster, Machine.Current.GetUtcNow().ToUnixTimeMilliseconds(), shards.Count);
        var options = new FlotillaClientOptions { Endpoints = [], Timeout = TimeSpan.FromSeconds(1), TimeProvider = Machine.Current };
        await using var upload = new PipeUpload(file);
        using var writer = await BackupWriter.BeginAsync(upload, head, hasIndex: false, null, CancellationToken.None);
        using var http = SimulatedCluster.HttpTo(run.Router);
        using var source = new ShardSource(options, http);
        foreach (var kept in shards)
        {
            var shard = new BackupShard(cluster, (int)kept!["shard"]!);
            var nodes = new Queue<string>(kept["nodes"]!.AsArray().GetValues<string>());
            while (await source.TryFetchAsync(nodes.Dequeue(), run.AnyHttp(), shard, view["view"]!, writer, default) is { } reason)
            {
                if (nodes.Count == 0)
                {
                    return $"can't read shard {shard.Shard}: {reason}";
                }
            }
        }

        WholeRun.Require(source.Cover.Missing.IsEmpty, $"Backup: {source.Cover.Missing.Count} slots are not in the backup snapshot {view}");
        await writer.CompleteAsync(CancellationToken.None);
        return null;
    }
}
