using Flotilla.Raft;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// Measures a period in which a shard refuses writes, because its mode (sync or chain) needs an answer from a replica that is silent.
/// Healthy replicas may be briefly late too, so the result names the replica that was silent longest.
/// </summary>
/// <param name="since">When the period began.</param>
internal sealed class Refusing(Instant since)
{
    private readonly Dictionary<NodeId, double> _silentMs = [];
    private double _notedMs;

    /// <summary>Writes are refused now because of this replica.</summary>
    public void Note(NodeId silent, Instant now)
    {
        var ms = now.MsSince(since);
        _silentMs[silent] = _silentMs.GetValueOrDefault(silent) + ms - _notedMs;
        _notedMs = ms;
    }

    /// <summary>Writes are taken again. Call it after a <see cref="Note"/>.</summary>
    public RefusedWrites End(Instant now) => new(_silentMs.MaxBy(static one => one.Value).Key, now.MsSince(since));
}

/// <summary>A shard refused writes.</summary>
/// <param name="By">The replica that must have them and did not answer.</param>
/// <param name="Ms">For how long, in milliseconds.</param>
internal sealed record RefusedWrites(NodeId By, double Ms);
