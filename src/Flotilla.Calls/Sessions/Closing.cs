using Flotilla.Raft;
using Flotilla.Shards.Requests;

namespace Flotilla.Calls.Sessions;

/// <summary>
/// Closes a session in order to resolve a write whose result is unknown. A <i>session</i> lets a shard deduplicate retries: each write
/// carries the session's id and a sequence number, and the shard remembers its result.
/// <para>The write was sent to a shard that has never owned its slot. A delayed attempt could still be executed there if the slot arrives
/// later. Closing the session rules that out, so the write can then be retried elsewhere without the risk of running twice. The session is
/// closed only once its other writes are answered.</para>
/// </summary>
internal sealed class Closing
{
    private readonly SessionBook _book;
    private readonly WriteSession _session;
    private bool _isTrying; // A request to close the session is in flight.

    /// <summary>Begins to close a session, which issues no more sequence numbers from now on.</summary>
    public Closing(SessionBook book, WriteSession session)
    {
        _book = book;
        _session = session;
        book.Of(session.Shard).Forget(session);
        session.Leaving++; // This write now only waits for the closing, so it does not prevent it.
    }

    /// <summary>The session is closed: the shard's log executes no more of its writes.</summary>
    public bool IsDone { get; private set; }

    /// <summary>Asks the shard to close the session, unless another write still needs it or such a request is in flight.</summary>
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

    /// <summary>The write no longer waits for the session to be closed.</summary>
    public void End() => _session.Leaving--;
}
