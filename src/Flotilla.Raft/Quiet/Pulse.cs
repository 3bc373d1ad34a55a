namespace Flotilla.Raft.Quiet;

/// <summary>
/// Identifies the sender of node heartbeats: one event loop of one process. An idle Raft group sends no heartbeats of its own, and its
/// followers rely on these instead (<c>Raft.Quiet.cs</c>). A restarted node has another <paramref name="Boot"/>, and another data directory
/// has another <paramref name="Incarnation"/>. So a heartbeat never vouches for a leader whose process has exited.
/// </summary>
/// <param name="Incarnation">The sender's data directory.</param>
/// <param name="Boot">The boot number of the node, from 1 on. 0: the node sends no heartbeats.</param>
/// <param name="Loop">The loop whose replicas these heartbeats stand for.</param>
public readonly record struct Pulse(Incarnation Incarnation, ulong Boot, uint Loop)
{
    /// <summary>True for <c>default</c>: no heartbeats.</summary>
    public bool IsNone => Boot == 0;

    /// <inheritdoc/>
    public override string ToString() => $"{Incarnation}/{Boot}.{Loop}";
}
