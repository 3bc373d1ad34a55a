using Flotilla.Primitives;
using Flotilla.Redis.Collections;
using Flotilla.Redis.Elements;

namespace Flotilla.Redis.Sets;

/// <summary>
/// The commands for Redis sets. A set is a B+tree (a <see cref="Collection"/>) with one key for each member (<see cref="Members"/>), and no
/// values. <c>Members.Expect</c> returns the keys for the arguments, and prefetches their pages.
/// </summary>
internal static class SetCommands
{
    /// <summary>Redis lists a set of up to this many integers in numeric order, and programs have come to rely on that.</summary>
    private const int MostSortedIntegers = 512;

    public static void Add(DataRun call)
    {
        if (call.TryOpen(1, RecordType.Set, out var set))
        {
            var added = 0;
            foreach (var key in Members.Expect(call, set, first: 2))
            {
                added += set.Add(key, []) ? 1 : 0;
            }

            call.Reply.Number(added);
        }
    }

    public static void Remove(DataRun call)
    {
        if (call.TryOpen(1, RecordType.Set, out var set))
        {
            var removed = 0;
            foreach (var key in Members.Expect(call, set, first: 2))
            {
                removed += set.Remove(key) ? 1 : 0;
            }

            call.Reply.Number(removed);
        }
    }

    public static void Move(DataRun call)
    {
        if (!call.TryOpen(1, RecordType.Set, out var source))
        {
            return;
        }

        if (!source.Existed)
        {
            call.Reply.Number(0);
        }
        else if (call.TryOpen(2, RecordType.Set, out var target))
        {
            var key = Members.KeyOf(call[3]);
            var wasMember = source == target ? source.TryGet(key, out _) : source.Remove(key);
            if (wasMember)
            {
                _ = target.Add(key, []);
            }

            call.Reply.Number(wasMember);
        }
    }

    public static void Count(DataRun call)
    {
        if (call.TryOpen(1, RecordType.Set, out var set))
        {
            call.Reply.Number(set.Count);
        }
    }

    public static void Contains(DataRun call)
    {
        if (call.TryOpen(1, RecordType.Set, out var set))
        {
            call.Reply.Number(set.TryGet(Members.KeyOf(call[2]), out _));
        }
    }

    public static void ContainsMany(DataRun call)
    {
        if (call.TryOpen(1, RecordType.Set, out var set))
        {
            call.Reply.Array(call.Count - 2);
            Array.ForEach(Members.Expect(call, set, 2), key => call.Reply.Number(set.TryGet(key, out _)));
        }
    }

    public static void GetAll(DataRun call)
    {
        if (call.TryOpen(1, RecordType.Set, out var set))
        {
            Write(call, MembersOf(set));
        }
    }

    /// <summary><c>SRANDMEMBER key [count]</c>.</summary>
    public static void Pick(DataRun call)
    {
        var count = 1L;
        var isValid = call.Count switch
        {
            2 => true,
            3 => call.TrySigned(2, out count),
            _ => call.Fail(DataErrors.Syntax),
        };
        if (isValid && call.TryOpen(1, RecordType.Set, out var set))
        {
            var picked = Picks.Of(call, set, count);
            Picks.BeginReply(call, picked.Count);
            picked.ForEach(member => call.Reply.Bytes(Members.NameOf(member.Key).Span));
        }
    }

    /// <summary><c>SPOP key [count]</c>. Without a count, the reply is one member or null.</summary>
    public static void Pop(DataRun call)
    {
        if (!Pops.TryCount(call, out var count) || !call.TryOpen(1, RecordType.Set, out var set))
        {
            return;
        }

        var keys = Picks.Of(call, set, count).ConvertAll(static member => member.Key);
        if (keys.Count == set.Count)
        {
            set.RemoveRange(0, set.Count);
        }
        else
        {
            keys.ForEach(key => set.Remove(key.Span));
        }

        if (call.Count == 2)
        {
            call.Reply.BytesOrNull(keys is [var only] ? Members.NameOf(only) : default(ReadOnlyMemory<byte>?));
        }
        else
        {
            var hasTakenAll = set.Count == 0; // The reply then has the order of SMEMBERS.
            Write(call, hasTakenAll ? NamesInRedisOrder(keys) : keys.ConvertAll(Members.NameOf));
        }
    }

    public static void Scan(DataRun call)
    {
        var scan = new MemberScan(call);
        if (scan.TryCursor() && call.TryOpen(1, RecordType.Set, out var set) && scan.TryOptions(set.Existed))
        {
            var isReturnedInOneCall = MemberScan.IsSmall(set) || HasFewIntegers(set);
            var members = isReturnedInOneCall ? MembersOf(set) : scan.Page(set).Select(static element => Members.NameOf(element.Key));
            foreach (var member in members)
            {
                scan.Offer(member);
            }

            scan.Reply();
        }
    }

    public static void Combine(DataRun call, SetOperation operation)
    {
        if (call.TryOpenSets(1, call.Count - 1, maybeSorted: false, out var sets))
        {
            Write(call, NamesInRedisOrder(new SetAlgebra(call, sets).Combine(operation).Select(static member => member.Key)));
        }
    }

    public static void Store(DataRun call, SetOperation operation)
    {
        if (call.TryOpenSets(2, call.Count - 2, maybeSorted: false, out var sets))
        {
            var members = new SetAlgebra(call, sets).Combine(operation);
            Members.Append(call, call.Create(1, RecordType.Set), members.ConvertAll(static member => new Element(member.Key, default)));
            call.Reply.Number(members.Count);
        }
    }

    /// <summary><c>SINTERCARD numkeys key … [LIMIT limit]</c>.</summary>
    public static void CountCommon(DataRun call)
    {
        var limit = 0L;
        var isValid = call.TryAtLeast(1, 1, out var keys, Arguments.NoKeys)
            && (keys <= call.Count - 2 || call.Fail("ERR Number of keys can't be greater than number of args"));
        for (var at = 2 + (int)keys; isValid && at < call.Count; at += 2)
        {
            isValid = at + 1 < call.Count && call.Option(at) == "LIMIT"
                ? call.TryAtLeast(at + 1, 0, out limit, Arguments.NegativeLimit)
                : call.Fail(DataErrors.Syntax);
        }

        if (isValid && call.TryOpenSets(2, (int)keys, maybeSorted: false, out var sets))
        {
            call.Reply.Number(new SetAlgebra(call, sets).CountCommon(limit));
        }
    }

    /// <summary>All members, in the order of SMEMBERS.</summary>
    public static List<ReadOnlyMemory<byte>> MembersOf(Collection set) =>
        NamesInRedisOrder(set.Read(0, set.Count).Select(static member => member.Key));

    /// <summary>Whether Redis would store this set as an intset: a sorted array of integers.</summary>
    public static bool HasFewIntegers(Collection set) => MemberScan.IsSmall(set, MostSortedIntegers)
        && set.Read(0, set.Count).All(static member => IntegerOf(Members.NameOf(member.Key)) is not null);

    /// <summary>Converts keys to members, in the order of a reply: numeric for a small set of integers, and otherwise unchanged.</summary>
    private static List<ReadOnlyMemory<byte>> NamesInRedisOrder(IEnumerable<ReadOnlyMemory<byte>> keys)
    {
        var members = keys.Select(Members.NameOf).ToList();
        return members.Count <= MostSortedIntegers && members.TrueForAll(static member => IntegerOf(member) is not null)
            ? [.. members.OrderBy(IntegerOf)]
            : members;
    }

    private static long? IntegerOf(ReadOnlyMemory<byte> text) => IntegerText.TryParse(text.Span, out var number) ? number : null;

    private static void Write(DataRun call, List<ReadOnlyMemory<byte>> members)
    {
        call.Reply.Set(members.Count);
        members.ForEach(member => call.Reply.Bytes(member.Span));
    }
}
