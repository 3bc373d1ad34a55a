using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Flotilla.Raft;
using Flotilla.Raft.Quiet;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// The times of the last heartbeats from other nodes' event loops. Idle Raft groups send no heartbeats of their own, and rely on one
/// heartbeat for their whole loop. A <see cref="Pulse"/> names that loop and its process. The network streams write the times, and the
/// loops read them when necessary, so a heartbeat wakes no thread. Thread-safe.
/// </summary>
internal sealed class HeardPulses
{
    /// <summary>What a reader sees in a new entry before its first time is written. Halved, so that a subtraction can't overflow.</summary>
    private const long LongAgoUs = long.MinValue / 2;

    private readonly ConcurrentDictionary<(NodeId Node, Pulse Pulse), StrongBox<long>> _lastUsByLoop = new();

    private readonly ConcurrentDictionary<NodeId, StrongBox<long>> _lastUsByNode = new();

    /// <summary>Stores the time of a heartbeat.</summary>
    public void Hear(NodeId node, Pulse pulse, Instant at)
    {
        var ofLoop = _lastUsByLoop.GetOrAdd((node, pulse), static _ => new StrongBox<long>(LongAgoUs));
        Volatile.Write(ref ofLoop.Value, at.Microseconds);
        var ofNode = _lastUsByNode.GetOrAdd(node, static _ => new StrongBox<long>(LongAgoUs));
        Volatile.Write(ref ofNode.Value, at.Microseconds);
    }

    /// <summary>The time of the last heartbeat of any loop of a node; null if there was none.</summary>
    public Instant? Last(NodeId node) => _lastUsByNode.TryGetValue(node, out var at) ? new Instant(Volatile.Read(ref at.Value)) : null;

    /// <summary>The time of the last heartbeat of one loop; null if there was none.</summary>
    public Instant? Last(NodeId node, Pulse pulse) =>
        _lastUsByLoop.TryGetValue((node, pulse), out var at) ? new Instant(Volatile.Read(ref at.Value)) : null;

    /// <summary>Deletes the heartbeats of earlier processes of a node.</summary>
    public void ForgetOthers(NodeId node, Incarnation incarnation, ulong boot)
    {
        foreach (var (key, _) in _lastUsByLoop)
        {
            if (key.Node == node && (key.Pulse.Incarnation != incarnation || key.Pulse.Boot != boot))
            {
                _lastUsByLoop.TryRemove(key, out _);
            }
        }
    }
}
