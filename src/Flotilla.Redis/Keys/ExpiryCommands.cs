using System.Text;

namespace Flotilla.Redis.Keys;

/// <summary>
/// <c>EXPIRE</c>, <c>TTL</c>, <c>PERSIST</c> and their variants. A record stores its expiry in the shard's log time, or 0 for none.
/// Absolute times are converted from and to the wall time that clients use.
/// </summary>
internal static class ExpiryCommands
{
    /// <summary>Sets the expiry. A time that is over deletes the record.</summary>
    public static void Expire(DataRun call, bool isAbsolute, int unitMs)
    {
        if (!TryCondition(call, out var condition) || !call.TryInteger(call[2], out var time))
        {
            return;
        }

        var fromMs = isAbsolute ? 0 : call.Records.NowMs;
        var overflowsAsMs = time > long.MaxValue / unitMs || time < long.MinValue / unitMs;
        if (overflowsAsMs || time * unitMs > long.MaxValue - fromMs)
        {
            _ = call.FailForExpiry();
            return;
        }

        var expiresAtMs = isAbsolute ? call.Records.Time.ToLog(time * unitMs) : fromMs + (time * unitMs);
        if (!call.Records.TryFind(call[1], out var record) || !condition.Holds(record.ExpiresAtMs, expiresAtMs))
        {
            call.Reply.Number(0);
            return;
        }

        if (expiresAtMs <= call.Records.NowMs)
        {
            call.Writable.Remove(call[1]);
        }
        else
        {
            call.Writable.Put(call[1], record.KeepValue(), expiresAtMs);
        }

        call.Reply.Number(1);
    }

    /// <summary>Tells the expiry, or the time until then; -1 for a record without one, and -2 for no record.</summary>
    public static void Tell(DataRun call, bool isAbsolute, int unitMs)
    {
        if (!call.Records.TryFind(call[1], out var record))
        {
            call.Reply.Number(-2);
            return;
        }

        if (record.ExpiresAtMs == 0)
        {
            call.Reply.Number(-1);
            return;
        }

        var timeMs = isAbsolute ? call.Records.Time.ToWall(record.ExpiresAtMs) : Math.Max(0, record.ExpiresAtMs - call.Records.NowMs);

        // Round to the nearest second. Adding 500 ms before the division could overflow. With a unit of 1 ms, the remainder is 0.
        var roundsUp = timeMs % unitMs >= 500;
        call.Reply.Number((timeMs / unitMs) + (roundsUp ? 1 : 0));
    }

    public static void Persist(DataRun call)
    {
        var expires = call.Records.TryFind(call[1], out var record) && record.ExpiresAtMs != 0;
        if (expires)
        {
            call.Writable.Put(call[1], record.KeepValue(), 0);
        }

        call.Reply.Number(expires);
    }

    private static bool TryCondition(DataRun call, out ExpiryCondition condition)
    {
        condition = ExpiryCondition.None;
        for (var at = 3; at < call.Count; at++)
        {
            var option = ExpiryConditions.Of(call.Option(at));
            if (option == ExpiryCondition.None)
            {
                return call.Fail($"ERR Unsupported option {Encoding.Latin1.GetString(call[at].Span)}");
            }

            condition |= option;
        }

        if (condition.HasFlag(ExpiryCondition.HasNoExpiry) && condition != ExpiryCondition.HasNoExpiry)
        {
            return call.Fail("ERR NX and XX, GT or LT options at the same time are not compatible");
        }

        var hasBothComparisons = condition.HasFlag(ExpiryCondition.IsLater | ExpiryCondition.IsEarlier);
        return !hasBothComparisons || call.Fail("ERR GT and LT options at the same time are not compatible");
    }
}
