using System.Text;
using Flotilla.Contracts;
using Flotilla.Machines.Sockets;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Primitives;
using Flotilla.Server.Redis;
using Flotilla.Server.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State.Records;
using Flotilla.Testing;
using Flotilla.Topology;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Server.Tests.Fakes;

/// <summary>Shards without a log. That of the key "dead" does not answer.</summary>
internal sealed class FakeProbes : IShardProbes
{
    public bool CanServe { get; set; } = true;

    /// <summary>The fake gateway runs no Redis commands. Shards without a log get them as gets, puts and deletes.</summary>
    public ShardCapabilities Capabilities { get; set; } = new(FormatLevel.Newest, ShardReplication.Registers);

    public Dictionary<Slot, EventLoop> Loops { get; } = [];

    public bool TakesClients(Flotilla.Raft.NodeId node) => true;

    public ShardCapabilities CapabilitiesOf(Slot slot) => Capabilities;

    public EventLoop? LoopOf(Slot slot) => Loops.GetValueOrDefault(slot);

    public ILocalReads? BeginReads() => null;

    public ReadStart StartOfReads(Slot slot) => default;

    public void NoteStartOfReads(ReadStart start)
    {
    }

    public bool MayWait(ReadOnlySpan<byte> key) => Ascii.Equals(key, "dead");

    public (long Keys, long Expiring, IReadOnlyList<DatabaseSize> Databases)? CountKeys(ShardId shard) =>
        (10 * shard.Value, shard.Value, []);

    public Task<int> CountCopiesAsync(long wanted, int timeoutMs) => Task.FromResult(2);
}
