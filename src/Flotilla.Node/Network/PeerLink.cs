using Flotilla.Raft;
using Flotilla.Raft.Identity;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Network;

/// <summary>
/// What this process knows about one peer: its address, whether its process runs, and the open connection to it, called the stream, if
/// there is one. The link lasts while streams come and go. Thread-safe.
/// </summary>
internal sealed class PeerLink(NodeId peer, bool isRouter)
{
    private const int MaxComplaints = 8;

    private readonly Lock _gate = new();
    private volatile string[] _complaints = [];
    private volatile Hello? _last;
    private volatile Presence _presence;
    private PeerSession? _session;
    private string? _address;
    private int _dialling;

    /// <summary>The other process.</summary>
    public NodeId Peer => peer;

    /// <summary>Whether the peer is a router, which has no replicas.</summary>
    public bool IsRouter => isRouter;

    /// <summary>The peer's RPC address (<c>HOST:PORT</c>), or null if not known.</summary>
    public string? Address
    {
        get => Volatile.Read(ref _address);
        set
        {
            if (Interlocked.Exchange(ref _address, value) != value)
            {
                Occupant = default;
            }
        }
    }

    /// <summary>Another node that answered at <see cref="Address"/>, or none. Only the dialler uses it.</summary>
    public NodeId Occupant { get; set; }

    /// <summary>The open stream, or null.</summary>
    public PeerSession? Session => Volatile.Read(ref _session);

    /// <summary>The open stream and its <see cref="PeerSession.LoopStreams"/>; empty if none is open.</summary>
    public IEnumerable<PeerSession> Streams => Session?.AllStreams ?? [];

    /// <summary>The process of the open stream, or of the last one; null before the first.</summary>
    public Hello? Last => _last;

    /// <summary>The thumbprint of the certificate that this process presented when the open stream began; null without TLS.</summary>
    public string? Shown { get; set; }

    /// <summary>The last reason why the peer can't be reached; null once a stream has opened.</summary>
    public string? LastComplaint => _complaints is [.., var last] ? last : null;

    /// <summary>A dialler keeps the stream open.</summary>
    public bool IsDialled => Volatile.Read(ref _dialling) != 0;

    /// <summary>
    /// Records why the peer can't be reached, and returns true if the reason is new, and so worth logging. Several reasons are remembered,
    /// because a machine that is powered off alternates between two: no answer, and no route.
    /// </summary>
    public bool Complain(string reason)
    {
        var known = _complaints;
        _complaints = [.. known.Where(other => other != reason).TakeLast(MaxComplaints - 1), reason];
        return !known.Contains(reason);
    }

    /// <summary>Clears the recorded reasons once a stream has opened, so that each counts as new again.</summary>
    public void ForgetComplaints() => _complaints = [];

    /// <summary>Returns true the first time: the caller then becomes the dialler.</summary>
    public bool BeginDialling() => Interlocked.Exchange(ref _dialling, 1) == 0;

    /// <summary>The latest result of checking whether the peer's process runs.</summary>
    public Presence Presence => _presence;

    /// <summary>Reports whether the peer's process runs. While a stream is open, the process counts as present.</summary>
    public void Report(Presence presence, IPeerEvents events)
    {
        lock (_gate)
        {
            // Present is reported even if it is no change, because each sign of life extends the time that replicas wait for the peer.
            var isChangeWithoutStream = presence != _presence && Session is null;
            if (presence == Presence.Present || isChangeWithoutStream)
            {
                _presence = presence;
                events.OnPresence(peer, presence);
            }
        }
    }

    /// <summary>
    /// If the process was not found at the last attempt, resets its presence to unknown and returns true. The caller must then probe the
    /// process and report the result.
    /// </summary>
    public bool BeginProbe(IPeerEvents events)
    {
        lock (_gate)
        {
            var isMissing = _presence is Presence.Doubtful or Presence.Absent;
            if (isMissing)
            {
                Report(Presence.Unknown, events);
            }

            return isMissing;
        }
    }

    /// <summary>
    /// Returns why a new stream may not replace the open one, or null if it may. A restarted process may replace it. A process with
    /// another data directory may not while the stream is open, because the two would replace each other in turn, and neither could work.
    /// </summary>
    public string? Refusal(Hello remote) => Refusal(Session, remote);

    /// <summary>
    /// Installs a new stream and closes the old one. If both sides have connected at once, both keep the same stream: the one that
    /// <see cref="PeerSession.IsPreferred"/>. Returns false if that is the old one.
    /// </summary>
    /// <exception cref="HandshakeException">The old stream is that of another process.</exception>
    public bool TryInstall(PeerSession session)
    {
        while (true)
        {
            var current = Session;
            if (Refusal(current, session.Remote) is { } reason)
            {
                throw new HandshakeException(reason);
            }

            // Another process of the same data directory has connected meanwhile. The newcomer must try again, so that it is checked
            // against that process.
            if (!isRouter && current is { Ended.IsCompleted: false }
                && current.Remote.Name.Judge(session.Remote.Name) == Newcomer.CheckTheOther)
            {
                throw new NotYetException($"another process of node {peer} has just connected");
            }

            // If both streams lead to the same process, both sides have dialled at once.
            if (current is { IsPreferred: true, Ended.IsCompleted: false } && !session.IsPreferred && HaveSameProcess(current, session))
            {
                return false;
            }

            if (Interlocked.CompareExchange(ref _session, session, current) == current)
            {
                _last = session.Remote;
                current?.Close();
                return true;
            }
        }
    }

    /// <summary>Removes a stream that has ended. Returns false if a newer one is open.</summary>
    public bool Remove(PeerSession session) => Interlocked.CompareExchange(ref _session, null, session) == session;

    private static bool HaveSameProcess(PeerSession one, PeerSession other) =>
        one.Remote.Name == other.Remote.Name && one.Remote.BootNumber == other.Remote.BootNumber;

    private static string? Refusal(PeerSession? open, Hello remote) =>
        open is null || open.Remote.Name.Judge(remote.Name) != Newcomer.Refuse
            ? null
            : $"another process is already running as {remote.Node}, from another data directory "
                + $"({open.Remote.Incarnation.Value:x16}; this one is {remote.Incarnation.Value:x16}): stop one of the two. "
                + "The newer one is let in as soon as the older one is gone";
}
