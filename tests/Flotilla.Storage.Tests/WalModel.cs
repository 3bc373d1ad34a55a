using System.Globalization;
using System.Text;
using Flotilla.Raft;

namespace Flotilla.Storage.Tests;

/// <summary>A simple model of a log's content, to compare a real log with.</summary>
internal sealed class WalModel
{
    private readonly SortedDictionary<ulong, GroupModel> _groups = [];

    public IEnumerable<GroupId> Groups => _groups.Keys.Select(static g => new GroupId(g));

    public GroupModel this[GroupId group]
    {
        get
        {
            if (!_groups.TryGetValue(group.Value, out var model))
            {
                _groups.Add(group.Value, model = new GroupModel());
            }

            return model;
        }
    }

    public WalModel Copy()
    {
        var copy = new WalModel();
        foreach (var (group, model) in _groups)
        {
            copy._groups.Add(group, model.Copy());
        }

        return copy;
    }

    public void Apply(GroupId group, Effect.Persist persist)
    {
        var model = this[group];
        if (persist.ResetTo is { } to)
        {
            model.Entries.Clear();
            (model.Last, model.Released, model.BaseTerm) = (to.Index, to.Index, to.Term);
        }

        if (persist.Entries.Count > 0)
        {
            var first = persist.Entries[0].Index;
            foreach (var gone in model.Entries.Keys.Where(i => i >= first.Value).ToArray())
            {
                _ = model.Entries.Remove(gone);
            }

            foreach (var entry in persist.Entries)
            {
                model.Entries.Add(entry.Index.Value, entry);
            }

            model.Last = persist.Entries[^1].Index;
        }

        model.HardState = persist.HardState ?? model.HardState;
        model.Identity = persist.Identity ?? model.Identity;
    }

    public void Release(GroupId group, LogIndex through)
    {
        var model = this[group];
        if (through <= model.Released)
        {
            return;
        }

        model.Released = through;
        model.BaseTerm = model.Entries.TryGetValue(through.Value, out var released) ? released.Term : Term.Zero;
        model.Last = LogIndex.Max(model.Last, through);
        foreach (var gone in model.Entries.Keys.Where(i => i <= through.Value).ToArray())
        {
            _ = model.Entries.Remove(gone);
        }
    }

    public void AppendRegisters(GroupId group, byte[] bytes) => this[group].Registers.Add(++this[group].LastRegisters, bytes);

    public void ReleaseRegisters(GroupId group, ulong through)
    {
        var model = this[group];
        model.ReleasedRegisters = Math.Max(model.ReleasedRegisters, through);
        foreach (var gone in model.Registers.Keys.Where(n => n <= through).ToArray())
        {
            _ = model.Registers.Remove(gone);
        }
    }

    public void Forget(GroupId group) => _groups.Remove(group.Value);

    /// <summary>The model's content as text.</summary>
    public string Describe(IEnumerable<GroupId> groups)
    {
        var text = new StringBuilder();
        foreach (var group in groups.OrderBy(static g => g.Value))
        {
            var model = this[group];
            Describe(
                text, group, model.HardState, model.Identity, new LogBase(model.Released, model.BaseTerm), model.Last,
                model.Entries.Values);
            Describe(
                text, (model.ReleasedRegisters, model.LastRegisters),
                model.Registers.Select(static r => (r.Key, (ReadOnlyMemory<byte>)r.Value)));
        }

        return text.ToString();
    }

    /// <summary>A log's content as text. Also checks that the log's answers agree with each other.</summary>
    /// <remarks>Tests call it for each bit of a log. So it avoids the generic <c>Assert.Equal</c>, which uses reflection.</remarks>
    public static string Describe(Wal wal, IEnumerable<GroupId> groups)
    {
        var text = new StringBuilder();
        foreach (var group in groups.OrderBy(static g => g.Value))
        {
            var recovered = wal.Recovered(group);
            var entries = ReadAll(wal, group);
            foreach (var entry in entries)
            {
                Assert.True(entry.Term == recovered.TermStarts.Last(t => t.First <= entry.Index).Term, "an entry lies in its term");
            }

            var sorted = recovered.TermStarts.OrderBy(static t => t.First).ThenBy(static t => t.Term);
            Assert.True(sorted.SequenceEqual(recovered.TermStarts), "the terms are in order");
            if (recovered.Base.Term != Term.Zero)
            {
                Assert.True(recovered.TermStarts[0].First <= recovered.Base.Index, "the first term holds the base");
                Assert.True(recovered.Base.Term == recovered.TermStarts[0].Term, "the first term is that of the base");
            }

            Assert.True(wal.LogBytes(group, recovered.LastIndex) == 0, "no bytes follow the last entry");
            Assert.True((entries.Count > 0) == (wal.LogBytes(group) > 0), "the log has bytes exactly if it has entries");
            Describe(text, group, recovered.HardState, recovered.Identity, recovered.Base, recovered.LastIndex, entries);
            var registers = wal.RecoveredRegisters(group).Select(static r => (r.Number, r.Bytes)).ToArray();
            Describe(text, wal.RegisterNumbers(group), registers);
            Assert.True((registers.Length > 0) == (wal.RegisterBytes(group) > 0), "registers have bytes exactly if there are any");
        }

        return text.ToString();
    }

    /// <summary>Checks what a log reports about its groups only right after it was opened.</summary>
    public void CheckRecovered(Wal wal)
    {
        foreach (var (group, model) in _groups)
        {
            var recovered = wal.Recovered(new GroupId(group));
            Assert.Equal(
                model.Entries.Values.Where(e => e.Index > model.HardState.Commit).Sum(static e => (long)e.Cost),
                recovered.BytesAboveCommit);
            Assert.Equal(Configurations(model.Entries.Values), Configurations(recovered.Configurations));
        }
    }

    private static string Configurations(IEnumerable<Entry> entries) => string.Join(
        '\n',
        entries.Where(static e => e.Kind == EntryKind.Configuration)
            .Select(static e => $"{e.Index} {e.Term} {Convert.ToHexString(e.Payload.Span)}"));

    public static List<Entry> ReadAll(Wal wal, GroupId group)
    {
        var last = wal.Recovered(group).LastIndex;
        var first = wal.FirstIndex(group);
        var entries = new List<Entry>();
        if (first <= last)
        {
            Assert.True(wal.TryRead(group, first, last, int.MaxValue, entries));
            Assert.True(last == entries[^1].Index, "a read ends at the last entry");
        }

        Assert.False(wal.TryRead(group, last.Next, last.Next, int.MaxValue, []));
        return entries;
    }

    private static void Describe(
        StringBuilder text, (ulong Released, ulong Last) numbers, IEnumerable<(ulong Number, ReadOnlyMemory<byte> Bytes)> registers)
    {
        _ = text.Append(CultureInfo.InvariantCulture, $"  registers {numbers.Released} to {numbers.Last}\n");
        foreach (var (number, bytes) in registers)
        {
            _ = text.Append(CultureInfo.InvariantCulture, $"  r{number} {Convert.ToHexString(bytes.Span)}\n");
        }
    }

    private static void Describe(
        StringBuilder text, GroupId group, in HardState hard, IdentityState identity, LogBase begin, LogIndex last,
        IEnumerable<Entry> entries)
    {
        _ = text.Append(
            CultureInfo.InvariantCulture,
            $"{group} {hard} admitted={identity.Admitted} [{string.Join(' ', identity.Known)}] begin={begin} last={last}\n");
        var expected = LogIndex.Zero;
        foreach (var entry in entries)
        {
            Assert.True(expected == LogIndex.Zero || entry.Index == expected, "indexes are consecutive");
            expected = entry.Index.Next;
            _ = text.Append(
                CultureInfo.InvariantCulture, $"  {entry.Index} {entry.Term} {entry.Kind} {Convert.ToHexString(entry.Payload.Span)}\n");
        }
    }
}

/// <summary>One group of a <see cref="WalModel"/>.</summary>
internal sealed class GroupModel
{
    public SortedDictionary<ulong, Entry> Entries { get; private init; } = [];

    public HardState HardState { get; set; }

    public IdentityState Identity { get; set; } = IdentityState.Empty;

    public LogIndex Last { get; set; }

    public LogIndex Released { get; set; }

    /// <summary>The term at <see cref="Released"/>, or 0 if the log can't know it.</summary>
    public Term BaseTerm { get; set; }

    public SortedDictionary<ulong, byte[]> Registers { get; private init; } = [];

    public ulong LastRegisters { get; set; }

    public ulong ReleasedRegisters { get; set; }

    public GroupModel Copy() => new()
    {
        Registers = new SortedDictionary<ulong, byte[]>(Registers),
        LastRegisters = LastRegisters,
        ReleasedRegisters = ReleasedRegisters,
        Entries = new SortedDictionary<ulong, Entry>(Entries),
        HardState = HardState,
        Identity = Identity,
        Last = Last,
        Released = Released,
        BaseTerm = BaseTerm,
    };
}
