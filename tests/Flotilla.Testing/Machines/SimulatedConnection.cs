namespace Flotilla.Testing.Machines;

/// <summary>Both ends of one connection of <see cref="SimulatedTcp"/>, for faults that hit no other connection between its hosts.</summary>
public sealed class SimulatedConnection
{
    private readonly SimulatedSocket _end;

    internal SimulatedConnection(SimulatedSocket end) => _end = end;

    /// <summary>Whether neither end is closed or reset.</summary>
    public bool IsOpen => _end.IsOpen && _end.Peer.IsOpen;

    /// <summary>The bytes that both ends have sent.</summary>
    public long SentBytes => _end.SentBytes + _end.Peer.SentBytes;

    /// <summary>The numbers of the event loops that read the two ends.</summary>
    public (int? One, int? Other) Loops => (_end.LoopNumber, _end.Peer.LoopNumber);

    /// <summary>Resets both ends. Bytes under way are lost.</summary>
    public void Reset()
    {
        _end.Break();
        _end.Peer.Break();
    }

    /// <summary>Drops all packets from now on, as a firewall does that has forgotten the connection.</summary>
    public void Drop() => _end.IsDropped = _end.Peer.IsDropped = true;
}
