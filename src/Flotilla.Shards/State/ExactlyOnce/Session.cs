using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Results;

namespace Flotilla.Shards.State.ExactlyOnce;

/// <summary>
/// A client session, which lets a shard recognize retried writes (see <see cref="SessionTable"/>). The client gives each write a sequence
/// number, and the session stores the write's result under that number. The <em>mark</em> is the client's acknowledgement: it has received
/// all results below that number, so the session drops them.
/// <para>Sessions are copy-on-write. Each belongs to an <em>edit</em>, a generation of its table. A snapshot starts a new generation, and
/// the table copies a session of an older generation before changing it.</para>
/// </summary>
internal sealed class Session(SessionKey key, SessionTerms terms, long edit)
{
    private const int SmallCapacity = 4;

    // Results by sequence, at [_first, _first + Count). Earlier ones were dropped as the mark advanced.
    private RecordedResult[] _results = [];
    private int _first;

    /// <summary>The key of the session in the table.</summary>
    public SessionKey Key { get; } = key;

    /// <summary>The idle timeout and the limits with which the session was opened.</summary>
    public SessionTerms Terms { get; } = terms;

    /// <summary>The edit that may change the session.</summary>
    public long Edit { get; } = edit;

    /// <summary>The log time of the session's last command.</summary>
    public long LastUsedMs { get; set; }

    /// <summary>The client has all results below this sequence. Never decreases.</summary>
    public ulong Mark { get; private set; }

    /// <summary>The number of stored results.</summary>
    public int Count { get; private set; }

    /// <summary>The number of stored results for the table's limit, where a long result counts as several.</summary>
    public int Weight { get; private set; }

    /// <summary>The bytes by which the stored results exceed the usual maximum length, as long Redis replies can.</summary>
    public long LongBytes { get; private set; }

    /// <summary>The results, by sequence.</summary>
    public ReadOnlySpan<RecordedResult> Results => _results.AsSpan(_first, Count);

    /// <summary>The log time at which the session expires if it is not used before.</summary>
    public long DueMs => Terms.IdleMs > long.MaxValue - LastUsedMs ? long.MaxValue : LastUsedMs + Terms.IdleMs;

    /// <summary>A copy of the session for another edit.</summary>
    public Session Copy(long edit)
    {
        var copy = new Session(Key, Terms, edit) { LastUsedMs = LastUsedMs, Mark = Mark, Count = Count, Weight = Weight };
        copy.LongBytes = LongBytes;
        copy._results = Count == 0 ? [] : new RecordedResult[Capacity(Count)];
        Results.CopyTo(copy._results);
        return copy;
    }

    /// <summary>Finds a stored result.</summary>
    public bool TryFind(ulong sequence, out RecordedResult result)
    {
        var index = IndexOf(sequence);
        var found = index < Count && Results[index].Sequence == sequence;
        result = found ? Results[index] : default;
        return found;
    }

    /// <summary>Stores a result. Its sequence must not be below the mark, and must not have a result yet.</summary>
    public void Record(in RecordedResult result)
    {
        if (_first + Count == _results.Length)
        {
            CompactOrGrow();
        }

        // Most sequences come in order, so usually nothing has to move.
        var index = _first + IndexOf(result.Sequence);
        var laterResults = _first + Count - index;
        if (laterResults > 0)
        {
            Array.Copy(_results, index, _results, index + 1, laterResults);
        }

        _results[index] = result;
        Count++;
        Weight += result.Weight;
        LongBytes += result.LongBytes;
    }

    /// <summary>Advances the mark and drops the results below it. A lower mark changes nothing.</summary>
    public void MoveMark(ulong mark)
    {
        if (mark <= Mark)
        {
            return;
        }

        Mark = mark;
        var forgotten = IndexOf(mark);
        foreach (ref readonly var result in Results[..forgotten])
        {
            Weight -= result.Weight;
            LongBytes -= result.LongBytes;
        }

        Array.Clear(_results, _first, forgotten);
        _first += forgotten;
        Count -= forgotten;
        if (Count == 0)
        {
            // The client's next batch of writes is probably as long as the one just dropped. The array is kept for that batch, unless it is
            // far larger than needed.
            var isOversized = _results.Length > SmallCapacity * Math.Max(1, forgotten);
            if (isOversized)
            {
                _results = [];
            }

            _first = 0;
        }
    }

    // The index of the first result that is not below the sequence, counted from the first stored one.
    private int IndexOf(ulong sequence)
    {
        var results = Results;
        if (results.IsEmpty || results[^1].Sequence < sequence)
        {
            return results.Length;
        }

        var low = 0;
        var high = results.Length - 1;
        while (low < high)
        {
            var middle = (low + high) >>> 1;
            if (results[middle].Sequence < sequence)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low;
    }

    private static int Capacity(int count) => Math.Max(SmallCapacity, count + (count / 2));

    private void CompactOrGrow()
    {
        // Moving the results down is worth it if it frees at least half of the array. Otherwise a longer array is needed.
        if (_first > _results.Length / 2)
        {
            Results.CopyTo(_results);
            Array.Clear(_results, Count, _first);
        }
        else
        {
            var longer = new RecordedResult[Capacity(Count + 1)];
            Results.CopyTo(longer);
            _results = longer;
        }

        _first = 0;
    }
}
