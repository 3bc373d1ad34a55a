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
    private double _msAtLastNote; // The length of the period at the last call of Note.

    /// <summary>Writes are refused now because of this replica.</summary>
    public void Note(NodeId silent, Instant now)
    {
        // The time since the last call is attributed to the replica that is silent now.
        var periodMs = now.MsSince(since);
        _silentMs[silent] = _silentMs.GetValueOrDefault(silent) + periodMs - _msAtLastNote;
        _msAtLastNote = periodMs;
    }

    /// <summary>Ends the period, because writes are accepted again. <see cref="Note"/> must have been called at least once.</summary>
    public RefusedWrites End(Instant now) => new(_silentMs.MaxBy(static silence => silence.Value).Key, now.MsSince(since));
}

/// <summary>A shard refused writes.</summary>
/// <param name="By">The replica that must store the writes and did not answer.</param>
/// <param name="Ms">For how long, in milliseconds.</param>
internal sealed record RefusedWrites(NodeId By, double Ms);
