using Flotilla.Raft;

namespace Flotilla.Node.Network;

/// <content>Closes streams that are silent or no longer trusted, and gives up requests that get no answer.</content>
internal sealed partial class PeerTransport
{
    /// <summary>Checks the streams. Returns the milliseconds until the next check.</summary>
    private double Watch()
    {
        var now = NodeClock.Now;
        if (now.MsSince(_watched) is var passed and < WatchMs)
        {
            return WatchMs - passed; // A new request woke this check from its idle interval.
        }

        _watched = now;
        var waits = false;
        foreach (var link in Links)
        {
            if (link.Session is not { } session)
            {
                continue;
            }

            waits |= session.HasForwards;
            if (_options.IsPartitioned() || session.IsRevoked || Guard.IsOtherBootstrap(session.Remote))
            {
                session.Close();
            }
            else if (session.IsSilent(_options.SilenceMs))
            {
                if (session.Close())
                {
                    _log.PeerSilent(link.Peer, (long)_options.SilenceMs);
                }
            }
            else
            {
                session.Sweep(_giveUp);
            }
        }

        // A request may have begun meanwhile and seen the old value of _rests, so check again after the barrier.
        _rests = !waits;
        Interlocked.MemoryBarrier();
        _rests = _rests && !Links.Any(static link => link.Session is { HasForwards: true });
        return _rests ? RestMs : WatchMs;
    }

    /// <summary>Reopens the streams, one at a time, after this process's certificate was replaced.</summary>
    private double Renew()
    {
        var certificate = Credentials!.Set.Thumbprint;
        _ = Links.FirstOrDefault(link => link.Session is not null && link.Shown != certificate)?.Session?.Close();
        return RestMs;
    }

    /// <summary>A request begins to wait for an answer.</summary>
    private void OnForward()
    {
        if (_rests)
        {
            _rests = false;
            _streams.Wake();
        }
    }

    private bool GiveUp(PeerSession session, AwaitedReply call)
    {
        var now = NodeClock.Now;
        if (now >= call.Deadline.PlusMs(_options.AnswerGraceMs))
        {
            return true;
        }

        var leader = call.LeaderOf?.Leader.Node ?? default;
        if (leader.IsNone || leader == session.Remote.Node)
        {
            call.DeposedAt = default;
            return false;
        }

        if (call.DeposedAt == default)
        {
            call.DeposedAt = now;
        }

        return now.MsSince(call.DeposedAt) > _options.DeposedGraceMs;
    }
}
