using Flotilla.Data;
using Flotilla.Raft;

namespace Flotilla.Shards.Admission.Writes;

/// <summary>
/// Keeps a transaction over several shards from starving at the shard that decides it. After a conflict, the transaction's next attempt
/// reserves its keys at that shard's leader. No other transaction may then prepare a write on these keys until the attempt's Decide (its
/// commit step) arrives, or the reservation expires.
/// <para>Several attempts may reserve the same key. Reservations exist only in the leader's memory. Losing one can delay a transaction, but
/// does no other harm.</para>
/// </summary>
internal sealed class Reservations
{
    private readonly Dictionary<UInt128, (ReadOnlyMemory<byte>[] Keys, Instant Until)> _byAttempt = [];
    private readonly Dictionary<ReadOnlyMemory<byte>, int> _countByKey = new(SameBytes.Instance);

    public int Count => _byAttempt.Count;

    /// <summary>No reservation expires before this.</summary>
    public Instant NextExpiry { get; private set; } = Instant.Never;

    public IEnumerable<ReadOnlyMemory<byte>> Keys => _countByKey.Keys;

    public bool HasKey(ReadOnlyMemory<byte> key) => Count > 0 && _countByKey.ContainsKey(key);

    public bool HasAttempt(UInt128 attempt) => _byAttempt.ContainsKey(attempt);

    public void Add(UInt128 attempt, ReadOnlyMemory<byte>[] keys, Instant until)
    {
        Remove(attempt);
        ReadOnlyMemory<byte>[] copies = [.. keys.Select(static key => key.ToArray())];
        _byAttempt.Add(attempt, (copies, until));
        NextExpiry = Instant.Min(NextExpiry, until);
        foreach (var key in copies)
        {
            _countByKey[key] = _countByKey.GetValueOrDefault(key) + 1;
        }
    }

    /// <summary>Ends the reservation of an attempt. False if it has none.</summary>
    public bool Remove(UInt128 attempt)
    {
        if (!_byAttempt.Remove(attempt, out var reservation))
        {
            return false;
        }

        foreach (var key in reservation.Keys)
        {
            if (--_countByKey[key] == 0)
            {
                _countByKey.Remove(key);
            }
        }

        return true;
    }

    /// <summary>Ends the reservations whose time is over.</summary>
    public void Expire(Instant now)
    {
        NextExpiry = Instant.Never;
        foreach (var (attempt, (_, until)) in _byAttempt)
        {
            if (until <= now)
            {
                Remove(attempt);
            }
            else
            {
                NextExpiry = Instant.Min(NextExpiry, until);
            }
        }
    }
}
