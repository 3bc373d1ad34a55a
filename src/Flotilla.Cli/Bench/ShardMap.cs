using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;

namespace Flotilla.Cli.Bench;

/// <summary>Shards and nodes as <c>/config</c> shows them. Immutable.</summary>
internal sealed class ShardMap
{
    private readonly int[] _shardOfSlot = new int[KeySlot.Count];

    private ShardMap(ConfigDocument config)
    {
        foreach (var shard in config.Shards)
        {
            foreach (var range in shard.Ranges)
            {
                var firstSlot = range[0];
                var lastSlot = range[1];
                Array.Fill(_shardOfSlot, shard.Id, firstSlot, lastSlot - firstSlot + 1);
            }
        }

        Shards = [.. config.Shards.Select(shard => shard.Id)];
        Leaders = config.Shards.Where(shard => shard.Leader is not null).ToDictionary(shard => shard.Id, shard => shard.Leader!);
        foreach (var node in config.Nodes)
        {
            if (HostPort.TryParse(node.Rpc, out var address, out _))
            {
                RpcAddresses[node.Id] = address;
            }
        }
    }

    /// <summary>An empty map: every key is in shard 0.</summary>
    public static ShardMap Empty { get; } = new(new ConfigDocument([], []));

    /// <summary>The shards.</summary>
    public IReadOnlyList<int> Shards { get; }

    /// <summary>The leader of each shard, if it is known.</summary>
    public IReadOnlyDictionary<int, string> Leaders { get; }

    /// <summary>RPC address of each node.</summary>
    public Dictionary<string, HostPort> RpcAddresses { get; } = new(StringComparer.Ordinal);

    /// <summary>Reads an answer of <c>/config</c>. Null if it is not valid.</summary>
    public static ShardMap? Of(ConfigDocument? config) => config is { Nodes: not null, Shards: not null } ? new ShardMap(config) : null;

    /// <summary>The shard of a key.</summary>
    public int ShardOf(byte[] key) => _shardOfSlot[KeySlot.Of(key)];
}
