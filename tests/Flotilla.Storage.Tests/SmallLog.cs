using Flotilla.Raft;
using Flotilla.Testing;

namespace Flotilla.Storage.Tests;

/// <summary>A log so small that tests can damage every bit, with its content after each batch.</summary>
internal sealed class SmallLog
{
    public static readonly WalOptions Options = new() { SegmentBytes = 2 << 10, GenerationSeed = 3, MustExist = true };

    /// <summary>The disk after the last batch. Copy it before you damage it.</summary>
    public SimulatedDisk Disk { get; } = new();

    /// <summary>The log's content after each batch, beginning with the empty log.</summary>
    public List<string> States { get; } = [];

    /// <summary>The file name of the last segment.</summary>
    public string CurrentFile { get; private set; } = "";

    public string Final => States[^1];

    /// <param name="batches">The number of batches. About eight fit into a segment.</param>
    /// <param name="close">Whether to close the log gracefully.</param>
    /// <param name="release">Whether to release entries meanwhile, so that segments are reused.</param>
    public static SmallLog Make(int batches, bool close, bool release = false)
    {
        var log = new SmallLog();
        var model = new WalModel();
        var written = "";
        log.Disk.Observer = (operation, name) => written = operation == DiskOperation.Write ? name : written;
        log.States.Add(model.Describe(Workload.Groups));
        var wal = Wal.Open(log.Disk, Options with { MustExist = false });
        for (var batch = 0; batch < batches; batch++)
        {
            var group = Workload.Groups[batch % 2];
            var state = model[group];
            var term = 1 + ((ulong)batch / 5);
            var first = batch % 5 == 4 ? state.Last.Value : state.Last.Value + 1;
            var resets = batch % 7 == 5;
            var persist = new Effect.Persist(
                default,
                batch % 3 == 0 ? new HardState(new Term(term), new NodeId("n" + batch), state.Last) : null,
                batch % 4 == 1 ? new IdentityState(true, [new KnownPeer(new NodeId("p"), new Incarnation((ulong)batch), true)]) : null,
                Workload.Entries(first + (resets ? 2UL : 0), term, 1 + (batch % 3), 12 + batch),
                true,
                resets ? new LogBase(new LogIndex(first + 1), new Term(term)) : null);
            wal.Append(group, persist);
            model.Apply(group, persist);
            if (batch % 3 == 1)
            {
                var blob = Workload.Registers((ulong)batch, 10 + batch);
                _ = wal.AppendRegisters(group, blob);
                model.AppendRegisters(group, blob);
            }

            if (release && batch % 4 == 3)
            {
                foreach (var released in Workload.Groups[..2])
                {
                    var through = model[released].Last.Previous;
                    wal.Release(released, through);
                    model.Release(released, through);
                    var registers = model[released].LastRegisters;
                    wal.ReleaseRegisters(released, registers);
                    model.ReleaseRegisters(released, registers);
                }
            }

            wal.Sync();
            log.States.Add(model.Describe(Workload.Groups));
            log.CurrentFile = written;
        }

        log.Disk.Observer = null;
        if (close)
        {
            wal.Dispose();
        }

        return log;
    }

    /// <summary>
    /// Undoes the writes to some sectors. Of the first five sectors that differ from <paramref name="old"/>, those whose bit is set in
    /// <paramref name="lost"/> get their old content. Returns the file's new content.
    /// </summary>
    public static byte[] LoseSectors(SimulatedDisk disk, string name, ReadOnlySpan<byte> old, int lost)
    {
        const int SectorBytes = 512;
        var content = disk.Content(name);
        var first = old.CommonPrefixLength(content) / SectorBytes;
        for (var sector = 0; sector < 5; sector++)
        {
            if ((lost & (1 << sector)) != 0)
            {
                var at = (first + sector) * SectorBytes;
                old.Slice(at, SectorBytes).CopyTo(content.AsSpan(at));
            }
        }

        disk.SetContent(name, content);
        return content;
    }

    /// <summary>
    /// Opens a disk, and returns after which batch the log had this content, or null if it was refused as corrupt. Any other result fails
    /// the test. An accepted log must take another batch, and hold it when it is opened again.
    /// </summary>
    public int? Open(SimulatedDisk disk, string what)
    {
        int state;
        string after;
        try
        {
            using var wal = Wal.Open(disk, Options);
            var found = WalModel.Describe(wal, Workload.Groups);
            state = States.LastIndexOf(found);
            if (state < 0)
            {
                Assert.Fail($"{what}: the log holds what it never held:\n{found}");
            }

            wal.Append(Workload.Groups[2], Workload.Vote(99, "after"));
            wal.Sync();
            after = WalModel.Describe(wal, Workload.Groups);
        }
        catch (WalCorruptException e)
        {
            Assert.Contains("move its data directory aside", e.Message, StringComparison.Ordinal);
            return null;
        }

        using var again = Wal.Open(disk, Options);
        var reopened = WalModel.Describe(again, Workload.Groups);
        if (reopened != after)
        {
            Assert.Fail($"{what}: the log held\n{after}and after a restart\n{reopened}");
        }

        return state;
    }
}
