using System.Text;
using Flotilla.Backup.Transport;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Primitives;
using Flotilla.Shards.Hosting;

namespace Flotilla.Backup.Restoring;

/// <summary>
/// The limits of the cluster that a backup is restored into, and the permissions of the user who runs the restore. A new instance has the
/// highest limits that any cluster can have; <c>backup --verify</c> checks records against those.
/// </summary>
internal sealed class RestoreTarget
{
    // The shard that owns each slot; null if that is unknown.
    private readonly ShardDocument?[] _owners = new ShardDocument?[Topology.Slot.Count];

    // The default is one empty prefix, which allows all keys.
    private byte[][] _writablePrefixes = [[]];

    /// <summary>The lowest <c>--max-key</c> of the nodes.</summary>
    public int MaxKeyBytes { get; private set; } = ReplicaOptions.LongestKeyBytes;

    /// <summary>The lowest <c>--max-value</c> of the nodes.</summary>
    public int MaxValueBytes { get; private set; } = ReplicaOptions.LongestValueBytes;

    /// <summary>The lowest format level of the shards.</summary>
    public int Level { get; private set; } = FormatLevel.Newest;

    /// <summary>The free space on the nodes' disks.</summary>
    public RestoreCapacity Capacity { get; private init; } = new([]);

    /// <summary>Asks the live nodes of a cluster for their limits. Warns about each node that does not report them.</summary>
    public static async Task<RestoreTarget> QueryAsync(
        IClusterTransport client, ConfigDocument config, Action<string> warn, CancellationToken stop)
    {
        var target = new RestoreTarget
        {
            _writablePrefixes = [.. (config.WritablePrefixes ?? [""]).Select(Encoding.UTF8.GetBytes)],
            Capacity = new(config.Shards),
        };

        // Only a leader reports the mode and the format level of its shard.
        foreach (var shard in config.Shards.Where(static shard => shard.Leader is not null && shard.Slots > 0))
        {
            target.Level = Math.Min(target.Level, shard.FormatLevel ?? FormatLevel.First);
            foreach (var range in shard.Ranges)
            {
                var firstSlot = range[0];
                var lastSlot = range[1];
                Array.Fill(target._owners, shard, firstSlot, lastSlot - firstSlot + 1);
            }
        }

        foreach (var node in config.Nodes.Where(static node => node.Alive))
        {
            var answer = await client.RaftStatusOfAsync(node.Id, stop);
            if (answer.Document?.Memory?.Storage is { } disk)
            {
                target.Capacity.AddDisk(node.Id, disk);
            }

            if (answer.Document is { MaxKeyBytes: { } keyBytes, MaxValueBytes: { } valueBytes })
            {
                target.MaxKeyBytes = Math.Min(target.MaxKeyBytes, keyBytes);
                target.MaxValueBytes = Math.Min(target.MaxValueBytes, valueBytes);
            }
            else
            {
                warn($"--max-key and --max-value of {node.Id} are not checked: {answer.Error?.Message ?? "it has not reported them"}");
            }
        }

        return target;
    }

    /// <summary>Whether the user may write all keys with a prefix.</summary>
    public bool MayWrite(ReadOnlySpan<byte> prefix)
    {
        foreach (var allowed in _writablePrefixes)
        {
            if (prefix.StartsWith(allowed))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Why the cluster would refuse a key, for its length or for a missing permission; null if it would accept the key.</summary>
    public string? KeyRefusal(ReadOnlySpan<byte> key)
    {
        if (key.Length > MaxKeyBytes)
        {
            return $"it needs a key of {key.Length} bytes, and --max-key of the nodes is {MaxKeyBytes}";
        }

        return MayWrite(key) ? null : "this user lacks permission to write it";
    }

    /// <summary>Why the cluster would refuse a value or an element of this length; null if it would accept it.</summary>
    public string? ValueRefusal(int bytes) =>
        bytes > MaxValueBytes ? $"it has a value of {bytes} bytes, and --max-value of the nodes is {MaxValueBytes}" : null;

    /// <summary>
    /// Returns null if the cluster has the needed format level. Otherwise explains that it refuses <paramref name="what"/>.
    /// </summary>
    public string? LevelRefusal(string what, int needed) =>
        Level < needed ? $"{what} needs format level {needed}, and the cluster has {Level}: run flotilla upgrade finish" : null;

    /// <summary>
    /// Returns null if the shard of a key can run Redis commands. Otherwise explains that it can't write <paramref name="what"/>.
    /// </summary>
    public string? CommandRefusal(string what, ReadOnlySpan<byte> key) => _owners[KeySlot.Of(key)] is { Mode: "quorum" or "async" } shard
        ? $"shard {shard.Id} is in mode {shard.Mode}, which can't write {what}: run flotilla mode raft"
        : null;
}
