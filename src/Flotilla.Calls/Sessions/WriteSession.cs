using System.Numerics;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Calls.Sessions;

/// <summary>A session of this process at one shard: hands out sequences, and knows below which all are answered (the mark).</summary>
/// <remarks>
/// Why no write meets the shard's window: the shard has taken in the mark of a write before it looks at the sequence, and a sequence is
/// handed out only within the window of the mark that goes with it.
/// </remarks>
/// <param name="shard">The shard that opened it.</param>
/// <param name="id">Its id.</param>
/// <param name="first">The first sequence.</param>
/// <param name="window">How many sequences may lie between the first one without an answer and the last one handed out.</param>
internal sealed class WriteSession(ShardId shard, SessionId id, ulong first, int window)
{
    private const int WordBits = 64;

    // One bit for each sequence from the mark on; one word more, since the mark may lie within a word.
    private readonly ulong[] _answered = new ulong[(window / WordBits) + 2];
    private ulong _next = first;
    private ulong _mark = first;
    private int _open;

    /// <summary>The shard.</summary>
    public ShardId Shard => shard;

    /// <summary>The shard's name for it.</summary>
    public SessionId Id => id;

    /// <summary>The shard does not know it any more, or is to forget it: it hands out nothing from now on.</summary>
    public bool IsForgotten { get; set; }

    /// <summary>How many writes need it only to be closed.</summary>
    public int Leaving { get; set; }

    /// <summary>Nothing is handed out any more, and all writes without an answer wait for nothing but that it is closed.</summary>
    public bool MayClose => IsForgotten && _open <= Leaving;

    /// <summary>Half of its window or more is free.</summary>
    public bool HasCapacity => !IsForgotten && _next - _mark < (ulong)(window / 2);

    /// <summary>
    /// Where a session's sequences begin: anywhere within a wide range, so that they take 5 bytes. Should a cluster be wiped and set up
    /// anew under a router that goes on, two processes may hold the same id; their sequences lie far apart then, and each finds the session
    /// expired rather than the other's results.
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

    /// <summary>The write of this sequence has its answer, and nobody will ask for it again. Once for each sequence.</summary>
    public void End(ulong sequence)
    {
        _open--;
        _answered[WordOf(sequence)] |= 1UL << (int)(sequence % WordBits);
        while (_mark < _next)
        {
            // As many as the word holds without a gap from the mark on.
            ref var word = ref _answered[WordOf(_mark)];
            var bit = (int)(_mark % WordBits);
            var run = Math.Min(BitOperations.TrailingZeroCount(~(word >> bit)), WordBits - bit);
            if (run == 0)
            {
                return;
            }

            word &= ~((run == WordBits ? ulong.MaxValue : (1UL << run) - 1) << bit);
            _mark += (ulong)run;
        }
    }

    private int WordOf(ulong sequence) => (int)(sequence / WordBits % (ulong)_answered.Length);
}
