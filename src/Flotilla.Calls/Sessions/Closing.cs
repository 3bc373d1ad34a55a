using Flotilla.Raft;
using Flotilla.Shards.Requests;

namespace Flotilla.Calls.Sessions;

/// <summary>
/// Closes the session of a write in doubt at a shard that never had its slot, once all other writes of the session are answered.
/// </summary>
internal sealed class Closing
{
    private readonly SessionBook _book;
    private readonly WriteSession _session;
    private bool _isTrying;

    /// <summary>The session hands out nothing from now on.</summary>
    public Closing(SessionBook book, WriteSession session)
    {
        _book = book;
        _session = session;
        book.Of(session.Shard).Forget(session);
        session.Leaving++;
    }

    /// <summary>The shard's log executes nothing more under it.</summary>
    public bool IsDone { get; private set; }

    /// <summary>Has it closed, if nobody else needs it and that is not under way.</summary>
    public void Try(Instant deadline)
    {
        if (!_isTrying && !IsDone && _session.MayClose)
        {
            _isTrying = true;
            _book.Close(_session, deadline, outcome =>
            {
                _isTrying = false;
                IsDone = outcome.Code is ResultCode.Ok or ResultCode.SessionExpired;
            });
        }
    }

    /// <summary>The write waits for it no longer.</summary>
    public void End() => _session.Leaving--;
}
