using Flotilla.Calls;
using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Peers;

namespace Flotilla.Node.Replicas.Loops;

/// <summary>
/// The requests that one replica has not answered yet. A <see cref="RequestId"/> has an array index in its low 32 bits, and a generation in
/// its high 32 bits. The generation of an index rises whenever its request is removed. So lookups are fast, and the id of an answered
/// request finds nothing even after its index was reused. Only the loop's thread uses this class.
/// </summary>
internal sealed class CallTable
{
    // The arrays are empty before the first request. Most replicas of a node with hundreds never get one.
    private const int MinCapacity = 64;

    private Attempt?[] _calls = [];
    private int[] _positions = []; // The place of each request within its attempt, which may be a batch.
    private uint[] _generations = [];
    private int[] _freeIndexes = [];
    private int _freeCount;
    private int _used; // The indexes below this one have been used at some time.
    private long _reads;
    private long _writes;

    /// <summary>The number of waiting requests.</summary>
    public int Count => _used - _freeCount;

    /// <summary>The number of reads and writes answered so far. Any thread.</summary>
    public (long Reads, long Writes) Answered => (Volatile.Read(ref _reads), Volatile.Read(ref _writes));

    /// <summary>Stores a request of an attempt under a new id.</summary>
    public RequestId Add(Attempt call, int position = 0)
    {
        var index = TakeIndex();
        _calls[index] = call;
        _positions[index] = position;
        return new RequestId(((ulong)_generations[index] << 32) | (uint)index);
    }

    /// <summary>Removes and answers the request of an id, if there is one.</summary>
    /// <returns>The request's <see cref="Attempt.BeganAt"/>; <see cref="Instant.Never"/> if there is no such request.</returns>
    public Instant Complete(RequestId id, in Outcome outcome)
    {
        var call = Remove(id);
        call?.Complete(_positions[IndexOf(id)], in outcome);
        return call?.BeganAt ?? Instant.Never;
    }

    /// <summary>The command of the request with an id; null if there is none.</summary>
    public Command? CommandOf(RequestId id)
    {
        var index = IndexOf(id);
        return index < _used && _generations[index] == GenerationOf(id) ? _calls[index]?.CommandAt(_positions[index]) : null;
    }

    /// <summary>Removes and returns the request of an id; null if there is none.</summary>
    public Attempt? Remove(RequestId id)
    {
        var index = IndexOf(id);
        if (index >= _used || _generations[index] != GenerationOf(id) || _calls[index] is not { } call)
        {
            return null;
        }

        Free(index);
        if (call.Kind == CallKind.Command)
        {
            Volatile.Write(ref _writes, _writes + 1);
        }
        else
        {
            CountRead();
        }

        return call;
    }

    /// <summary>Counts an answered read, which need not have been in this table.</summary>
    public void CountRead() => Volatile.Write(ref _reads, _reads + 1);

    /// <summary>Removes all requests, and returns the attempt of each.</summary>
    public List<Attempt> RemoveAll()
    {
        var all = new List<Attempt>(Count);
        for (var index = 0; index < _used; index++)
        {
            if (_calls[index] is { } call)
            {
                all.Add(call);
                Free(index);
            }
        }

        return all;
    }

    private static int IndexOf(RequestId id) => (int)(uint)id.Value;

    private static uint GenerationOf(RequestId id) => (uint)(id.Value >> 32);

    /// <summary>Reuses a freed index, or else takes one that was never used.</summary>
    private int TakeIndex()
    {
        if (_freeCount > 0)
        {
            return _freeIndexes[--_freeCount];
        }

        if (_used == _calls.Length)
        {
            var capacity = Math.Max(MinCapacity, _used * 2);
            Array.Resize(ref _calls, capacity);
            Array.Resize(ref _positions, capacity);
            Array.Resize(ref _generations, capacity);
            Array.Resize(ref _freeIndexes, capacity);
        }

        return _used++;
    }

    private void Free(int index)
    {
        _calls[index] = null;
        _generations[index]++;
        _freeIndexes[_freeCount++] = index;
    }
}
