namespace Flotilla.Server.Redis.Commands;

/// <summary>Tracks the blocking command that a client is running, so that other threads can end its wait.</summary>
/// <remarks>
/// <see cref="End"/> and <see cref="RequestClose"/> can run at the same time. Each writes its own field before the other's field is read.
/// The memory barriers keep that order, so at least one of the two threads sees that it must close the connection.
/// </remarks>
internal sealed class ClientBlocking
{
    private volatile BlockedCall? _call;
    private volatile bool _isClosing;

    /// <summary>True while the client waits in <c>WAIT</c>, or for an element. Any thread may read it.</summary>
    public bool IsBlocked { get; set; }

    /// <summary>True once <see cref="RequestClose"/> has been called. Any thread may read it.</summary>
    public bool IsClosing => _isClosing;

    /// <summary>Records that the client has started a blocking command.</summary>
    public void Begin(BlockedCall call) => _call = call;

    /// <summary>
    /// Records that the reply to the blocking command is complete. Afterwards the caller must check <see cref="IsClosing"/>.
    /// </summary>
    public void End()
    {
        _call = null;
        Interlocked.MemoryBarrier();
    }

    /// <summary>Unblocks the client. False if it is not waiting in a blocking command. Any thread may call this.</summary>
    public bool TryUnblock(Unblocking reason) => _call?.TryEnd(reason) == true;

    /// <summary>Ends the client's wait, because its connection is to be closed. Any thread may call this.</summary>
    /// <returns>
    /// True if the caller may close the connection now. False if a pop may have begun: the client's task then sends the reply, and closes
    /// the connection itself.
    /// </returns>
    public bool RequestClose()
    {
        _isClosing = true;
        Interlocked.MemoryBarrier();
        return _call is not { } call || call.TryEnd(Unblocking.HangUp);
    }
}
