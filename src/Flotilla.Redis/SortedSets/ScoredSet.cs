using System.Buffers.Binary;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Elements;

namespace Flotilla.Redis.SortedSets;

/// <summary>A member of a sorted set.</summary>
internal readonly record struct Scored(ReadOnlyMemory<byte> Member, double Score)
{
    /// <summary>By score, and then by member.</summary>
    public static Comparer<Scored> Order { get; } = Comparer<Scored>.Create(
        static (a, b) => a.Score == b.Score ? a.Member.Span.SequenceCompareTo(b.Member.Span) : a.Score.CompareTo(b.Score));
}

/// <summary>
/// A Redis sorted set, stored in one B+tree (a <see cref="Collection"/>) that holds two indexes. The first half of the elements finds a
/// member's score. Its keys begin with a hash of the member, called its position. The second half orders the members by score.
/// </summary>
/// <remarks>
/// <code>
/// first half:   key = position:u32  member (Members)      value = score
/// second half:  key = 0xFF  score  member                 no value
/// </code>
/// A score has 8 bytes that sort as the numbers do. So a rank is an index in the second half.
/// </remarks>
internal readonly struct ScoredSet(DataRun call, Collection elements)
{
    private const int MemberAt = 1 + sizeof(ulong);
    private const ulong Sign = 1UL << 63;

    public Collection Elements => elements;

    public long Count => elements.Count / 2;

    public IndexRange All => new(0, Count);

    public static bool TryOpen(DataRun call, int at, out ScoredSet set)
    {
        var isOpen = call.TryOpen(at, RecordType.SortedSet, out var opened);
        set = new ScoredSet(call, opened);
        return isOpen;
    }

    /// <summary>Replaces the record under the first argument by these members, and answers their number.</summary>
    public static void Store(DataRun call, List<Scored> members)
    {
        new ScoredSet(call, call.Create(1, RecordType.SortedSet)).Fill(members);
        call.Reply.Number(members.Count);
    }

    /// <summary>Decodes a score that <see cref="EncodeScore"/> has encoded.</summary>
    public static double ScoreIn(ReadOnlySpan<byte> value)
    {
        var order = BinaryPrimitives.ReadUInt64BigEndian(value);
        return BitConverter.UInt64BitsToDouble(order >= Sign ? order ^ Sign : ~order);
    }

    /// <summary>Decodes the member and score in an element of the first half, which is keyed by member.</summary>
    public static Scored MemberOf(Element element) => new(Members.NameOf(element.Key), ScoreIn(element.Value.Span));

    /// <summary>The score under a member's key; null if there is none.</summary>
    public double? ScoreOf(byte[] key) => elements.TryPeek(key, out var value) ? ScoreIn(value) : null;

    /// <summary>The number of members before this one, which need not exist.</summary>
    public long RankOf(Scored scored) => elements.RankOf(RankKeyOf(scored)) - Count;

    /// <summary>The number of members with lower scores, or also with this one.</summary>
    public long CountBelow(double score, bool orEqual)
    {
        var firstExcluded = EncodeScore(score) + (orEqual ? 1UL : 0); // Adding 1 gives the code of the next higher score.
        return elements.RankOf(RankKeyOf(firstExcluded, member: [])) - Count;
    }

    public Scored At(long rank) => Ranked(elements[Count + rank]);

    public List<Scored> Read(IndexRange ranks, bool backwards = false) =>
        [.. elements.Read(Count + ranks.From, Count + ranks.To, backwards).Select(Ranked)];

    /// <summary>Requests the pages of the second half together, for members that will be added or removed with these scores.</summary>
    public void Expect(IEnumerable<Scored> members) => elements.Expect([.. members.Select(RankKeyOf)]);

    /// <summary>Adds the member of a key, or changes its score.</summary>
    public void Set(byte[] key, double? old, double score)
    {
        if (old is { } oldScore)
        {
            _ = elements.Remove(RankKeyOf(new Scored(Members.NameOf(key), oldScore)));
        }

        var rankKey = RankKeyOf(new Scored(Members.NameOf(key), score));
        var encodedScore = rankKey.AsSpan(1..MemberAt);
        elements.Set(key, encodedScore);
        elements.Set(rankKey, []);
    }

    /// <summary>Removes the members of these keys. Returns how many it had.</summary>
    public int Remove(byte[][] keys)
    {
        var rankKeys = new List<byte[]>();
        foreach (var key in keys)
        {
            if (ScoreOf(key) is { } score)
            {
                rankKeys.Add(RankKeyOf(new Scored(Members.NameOf(key), score)));
                elements.Remove(key);
            }
        }

        RemoveElements(rankKeys);
        return rankKeys.Count;
    }

    /// <summary>Removes a range of ranks. The cost is the number of removed members, or of remaining ones if that is lower.</summary>
    public void Remove(IndexRange ranks)
    {
        Members.RequireSearches(call, Math.Min(ranks.Count, Count - ranks.Count));
        if (ranks.Count > Count / 2)
        {
            // Most members go, so it is cheaper to rebuild the set from those that stay.
            List<Scored> kept = [.. Read(new(0, ranks.From)), .. Read(new(ranks.To, Count))];
            elements.RemoveRange(0, elements.Count);
            Fill(kept);
        }
        else
        {
            var keys = Read(ranks).ConvertAll(static scored => Members.KeyOf(scored.Member));
            elements.RemoveRange(Count + ranks.From, Count + ranks.To);
            RemoveElements(keys);
        }
    }

    /// <summary>Decodes the member and score in an element of the second half, which is ordered by score.</summary>
    public static Scored Ranked(Element element) => new(element.Key[MemberAt..], ScoreIn(element.Key.Span[1..]));

    /// <summary>
    /// Encodes a score as an unsigned number that sorts as the scores do: a negative score has all bits inverted, and any other has its
    /// sign bit set. 0 and -0 get the same code.
    /// </summary>
    private static ulong EncodeScore(double score) =>
        score < 0 ? ~BitConverter.DoubleToUInt64Bits(score) : BitConverter.DoubleToUInt64Bits(score) | Sign;

    /// <summary>A member's key in the second half, which is ordered by score.</summary>
    private static byte[] RankKeyOf(Scored scored) => RankKeyOf(EncodeScore(scored.Score), scored.Member.Span);

    private static byte[] RankKeyOf(ulong order, ReadOnlySpan<byte> member)
    {
        var key = new byte[MemberAt + member.Length];
        key[0] = byte.MaxValue;
        BinaryPrimitives.WriteUInt64BigEndian(key.AsSpan(1), order);
        member.CopyTo(key.AsSpan(MemberAt));
        return key;
    }

    private void RemoveElements(List<byte[]> keys)
    {
        elements.Expect(keys);
        foreach (var key in keys)
        {
            elements.Remove(key);
        }
    }

    /// <summary>Writes both halves into an empty tree.</summary>
    private void Fill(List<Scored> members)
    {
        var secondHalf = members.ConvertAll(static scored => new Element(RankKeyOf(scored), default));
        var firstHalf = secondHalf.ConvertAll(
            static byScore => new Element(Key: Members.KeyOf(byScore.Key[MemberAt..]), Value: byScore.Key[1..MemberAt]));
        Members.Append(call, elements, firstHalf);
        Members.Append(call, elements, secondHalf);
    }
}
