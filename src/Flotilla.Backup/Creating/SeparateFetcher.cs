using Flotilla.Backup.Format;
using Flotilla.Backup.Transport;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Topology;
using Flotilla.Wire.Backups;

namespace Flotilla.Backup.Creating;

/// <summary>
/// Fetches the shards one after another without a backup snapshot, so the copy of each shard (its "image") shows a different point in time.
/// Such a backup is consistent only if no transaction spans several slots. It serves clusters that do not support transactions yet, and
/// <c>--ignore-transactions</c>.
/// </summary>
/// <param name="client">Looks up the shards and their nodes.</param>
/// <param name="source">Fetches one shard.</param>
/// <param name="backup">The file.</param>
/// <param name="onlyNode">If not null, shards that have a replica on this node are read only from this node.</param>
internal sealed class SeparateFetcher(IClusterTransport client, ShardSource source, BackupWriter backup, string? onlyNode)
{
    // In place of the ID of a backup snapshot, this asks a node for the current state of a shard.
    private const string NoSnapshot = "none";

    /// <summary>While slots keep moving, the backup gives up after reading this many times as many images as there are shards.</summary>
    private const int MaxRounds = 8;

    private static readonly TimeSpan RetryPause = TimeSpan.FromMilliseconds(200);

    /// <summary>
    /// Fetches every shard from any node that can provide it. Shards are read one after the other, so a slot that moves meanwhile
    /// may be missing from all images. Then its present owner is read again. Returns null, or the reason for a failure.
    /// </summary>
    public async Task<string?> FetchAsync(ulong clusterId, IReadOnlyList<int> shards, CancellationToken stop)
    {
        var time = client.Options.TimeProvider;
        var timeout = client.Options.Timeout;
        var maxImages = MaxRounds * shards.Count;
        var lastFetchedMs = time.MonotonicMs();
        while (true)
        {
            foreach (var shard in shards)
            {
                if (await FetchShardAsync(new BackupShard(clusterId, shard), stop) is { } reason)
                {
                    return reason;
                }

                lastFetchedMs = time.MonotonicMs();
            }

            var missing = source.Cover.Missing;
            if (missing.IsEmpty)
            {
                return null;
            }

            if (source.Cover.Images >= maxImages || time.MonotonicMs() - lastFetchedMs > timeout.TotalMilliseconds)
            {
                return $"{missing.Count} slots kept moving while the shards were read: try again when flotilla status shows no moves";
            }

            // Each missing slot has moved to a shard that was already read, or was frozen for a move. Read the slots' present owners again.
            await Task.Delay(RetryPause, time, stop);
            var status = RefusedException.Check(await client.StatusAsync(stop));
            shards = status.Document is { } document
                ? [.. document.Shards.Where(s => s.Ranges.Any(range => Overlaps(missing, range))).Select(static s => s.Id).Order()]
                : [];
        }
    }

    /// <summary>Whether a range, given as its first and its last slot, has any of the slots.</summary>
    private static bool Overlaps(SlotSet slots, int[] range) =>
        SlotSet.Of(Enumerable.Range(range[0], range[1] - range[0] + 1).Select(static i => new Slot((ushort)i))).Overlaps(slots);

    /// <summary>
    /// Fetches one shard. Returns null, or the reason for a failure. A shard that no longer exists is no failure, because then other shards
    /// have its slots.
    /// </summary>
    private async Task<string?> FetchShardAsync(BackupShard shard, CancellationToken stop)
    {
        var time = client.Options.TimeProvider;
        var timeout = client.Options.Timeout;
        var begunMs = time.MonotonicMs();
        while (true)
        {
            var reason = "no node is known that has it";
            var status = RefusedException.Check(await client.StatusAsync(stop));
            if (status.Document is { Shards.Count: > 0 } known && known.Shards.All(s => s.Id != shard.Shard))
            {
                return null;
            }

            var candidates = status.Document is { } document ? Candidates(document, shard.Shard, onlyNode) : [];
            foreach (var node in candidates)
            {
                reason = await source.TryFetchAsync(node.Id, node.Http, shard, NoSnapshot, backup, stop);
                if (reason is null)
                {
                    return null;
                }

                reason = $"node {node.Id}: {reason}";
            }

            if (time.MonotonicMs() - Math.Max(begunMs, source.LastReceivedMs) > timeout.TotalMilliseconds)
            {
                return $"shard {shard.Shard} could not be read: {status.Error?.Message ?? reason}";
            }

            await Task.Delay(RetryPause, time, stop);
        }
    }

    /// <summary>
    /// The voters of a shard, the leader first, because it has the newest state and need not ask for a read index. If
    /// <paramref name="onlyNode"/> is a voter, returns just that node.
    /// </summary>
    private static IEnumerable<(string Id, HostPort Http)> Candidates(StatusDocument status, int shard, string? onlyNode)
    {
        var known = status.Shards.FirstOrDefault(s => s.Id == shard);
        var voters = known?.Voters ?? [];
        if (onlyNode is not null && voters.Contains(onlyNode, StringComparer.Ordinal))
        {
            voters = [onlyNode];
        }

        var nodes = status.Nodes
            .Where(node => voters.Contains(node.Id, StringComparer.Ordinal))
            .OrderByDescending(node => string.Equals(node.Id, known?.Leader, StringComparison.Ordinal))
            .ThenByDescending(node => node.Alive);
        foreach (var node in nodes)
        {
            if (HostPort.TryParse(node.Http, out var http, out _))
            {
                yield return (node.Id, http);
            }
        }
    }
}
