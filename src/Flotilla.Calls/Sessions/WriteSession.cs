using System.Numerics;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Calls.Sessions;

/// <summary>
/// The sender's side of one write session at one shard. A <i>session</i> lets a shard deduplicate retries: each write carries the session's
/// id and a sequence number, and the shard remembers its result.
/// <para>This class issues the sequence numbers, and tracks the low-water <i>mark</i>: the number below which all writes are answered. Each
/// write carries the mark, so that the shard can forget older results. The <i>window</i> limits how far sequence numbers may run ahead of
/// the mark.</para>
/// </summary>
/// <remarks>
/// No write falls outside the shard's window: the shard applies the mark that a write carries before it checks the sequence number, and a
/// number is issued only within the window of the mark that is sent with it.
/// </remarks>
/// <param name="shard">The shard that opened the session.</param>
/// <param name="id">The id of the session.</param>
/// <param name="first">The first sequence number.</param>
/// <param name="window">How many sequence numbers may lie between the oldest unanswered one and the last one issued.</param>
internal sealed class WriteSession(ShardId shard, SessionId id, ulong first, int window)
{
    private const int WordBits = 64;

    // A ring buffer with one bit for each sequence number from the mark on, set once that write is answered. It has spare words, because
    // the mark may lie in the middle of a word.
    private readonly ulong[] _answered = new ulong[(window / WordBits) + 2];
    private ulong _next = first;
    private ulong _mark = first;
    private int _open; // The number of writes that have begun and are not answered yet.

    /// <summary>The shard.</summary>
    public ShardId Shard => shard;

    /// <summary>The id that the shard assigned to the session.</summary>
    public SessionId Id => id;

    /// <summary>The shard no longer knows the session, or it is about to be closed. It issues no more sequence numbers.</summary>
    public bool IsForgotten { get; set; }

    /// <summary>The number of writes that are only waiting for this session to be closed.</summary>
    public int Leaving { get; set; }

    /// <summary>The session issues no more sequence numbers, and all its unanswered writes are only waiting for it to be closed.</summary>
    public bool MayClose => IsForgotten && _open <= Leaving;

    /// <summary>The session is usable, and more than half of its window is free.</summary>
    public bool HasCapacity => !IsForgotten && _next - _mark < (ulong)(window / 2);

    /// <summary>
    /// Chooses a session's first sequence number at random from a wide range, in which numbers take 5 bytes. If a cluster is wiped and
    /// bootstrapped again while a router keeps running, two processes may hold the same session id. Their sequence numbers are then far
    /// apart, so each finds the session expired instead of getting the other's results.
    /// </summary>
    public static ulong DrawFirst(ref SplitMix64 chance) => (1UL << 34) + (ulong)chance.Below(1L << 34);

    /// <summary>Whether so many more sequences fit into the window, and the shard still knows the session.</summary>
    public bool Fits(int writes) => !IsForgotten && _next - _mark + (ulong)writes <= (ulong)window;

    /// <summary>Hands out the next sequence. It must be one that <see cref="Fits"/>.</summary>
    public WriteIdentity.InSession Begin()
    {
        _open++;
        return new WriteIdentity.InSession(id, _next++, _mark);
    }

    /// <summary>Marks the write with this sequence number as answered, so it is never retried. Call it once for each number.</summary>
    public void End(ulong sequence)
    {
        _open--;
        _answered[WordOf(sequence)] |= 1UL << (int)(sequence % WordBits);
        while (_mark < _next)
        {
            // Advance the mark over the consecutive answered writes in this word.
            ref var word = ref _answered[WordOf(_mark)];
            var bit = (int)(_mark % WordBits);

            var answeredInARow = Math.Min(BitOperations.TrailingZeroCount(~(word >> bit)), WordBits - bit);
            if (answeredInARow == 0)
            {
                return;
            }

            // Clear the bits that the mark passes, so that later sequence numbers can reuse them.
            var passedBits = answeredInARow == WordBits ? ulong.MaxValue : (1UL << answeredInARow) - 1;
            word &= ~(passedBits << bit);
            _mark += (ulong)answeredInARow;
        }
    }

    private int WordOf(ulong sequence) => (int)(sequence / WordBits % (ulong)_answered.Length);
}
