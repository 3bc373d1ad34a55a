using Flotilla.Raft;
using Flotilla.Testing;

namespace Flotilla.Storage.Tests;

/// <summary>Register records are written and synced in order with the entries, and kept until a checkpoint releases them.</summary>
public sealed class WalRegisterTests
{
    private static readonly WalOptions Small = new() { SegmentBytes = 4 << 10, GenerationSeed = 7 };
    private static readonly GroupId G = new(42);
    private static readonly GroupId Busy = new(43);

    [Fact]
    public void Register_records_come_back_in_order_and_their_numbers_go_on_across_restarts()
    {
        var disk = new SimulatedDisk();
        for (ulong life = 0; life < 4; life++)
        {
            using var wal = Wal.Open(disk, Small);
            Assert.Equal((0UL, life * 3), wal.RegisterNumbers(G));
            for (ulong i = 1; i <= 3; i++)
            {
                var number = (life * 3) + i;
                wal.Append(G, Workload.Persist(Workload.Entries(number, 1, 1, 30)));
                Assert.Equal(number, wal.AppendRegisters(G, Blob(number)));
                _ = wal.AppendRegisters(Busy, Blob(100 + number));
                wal.Sync();
            }

            AssertHolds(wal, G, 1, (life * 3) + 3);
            Assert.Equal((int)(life * 3) + 3, WalModel.ReadAll(wal, G).Count);
        }
    }

    [Fact]
    public void Numbers_never_go_back_though_all_records_are_released_and_their_segments_are_gone()
    {
        var disk = new SimulatedDisk();
        using (var wal = Wal.Open(disk, Small))
        {
            Append(wal, G, 1, 5);
            wal.ReleaseRegisters(G, 5);
            Work(wal, 1, 200);
            Assert.Empty(wal.RecoveredRegisters(G));
            Assert.Equal(0, wal.RegisterBytes(G));
            Assert.InRange(wal.SegmentCount, 1, 3);
        }

        using (var wal = Wal.Open(disk, Small))
        {
            Assert.Equal((5UL, 5UL), wal.RegisterNumbers(G));
            Append(wal, G, 6, 6);
            Work(wal, 201, 200);
        }

        using var again = Wal.Open(disk, Small);
        Assert.Equal((5UL, 6UL), again.RegisterNumbers(G));
        AssertHolds(again, G, 6, 6);
    }

    [Fact]
    public void A_group_whose_only_needed_record_is_one_of_registers_pins_its_segment_until_that_is_released()
    {
        var disk = new SimulatedDisk();
        using (var wal = Wal.Open(disk, Small))
        {
            Append(wal, G, 1, 3);
            wal.ReleaseRegisters(G, 2);
            Work(wal, 1, 200);
            var pin = Assert.Single(wal.OldestPins());
            Assert.Equal((G, LogIndex.Zero, 3UL), (pin.Group, pin.Through, pin.Registers));
            Assert.Equal(wal.SegmentCount - 1, pin.SegmentsBehind);
            Assert.InRange(wal.SegmentCount, 8, 40);

            // Entries can be written again elsewhere. Register records can only be replaced by a checkpoint.
            Assert.Null(wal.Keep(G));
            Assert.False(wal.MustSync);
            Assert.Equal(G, Assert.Single(wal.OldestPins()).Group);
        }

        using var again = Wal.Open(disk, Small);
        AssertHolds(again, G, 3, 3);
        Assert.Equal(G, Assert.Single(again.OldestPins()).Group);
        again.ReleaseRegisters(G, 3);
        Assert.False(again.MustSync);
        Work(again, 201, 2);
        Assert.DoesNotContain(again.OldestPins(), static p => p.Group == G);
        Assert.InRange(again.SegmentCount, 1, 3);
    }

    [Fact]
    public void A_pin_names_entries_and_register_records_of_one_segment_each_for_itself()
    {
        using var wal = Wal.Open(new SimulatedDisk(), Small);
        wal.Append(G, Workload.Persist(Workload.Entries(1, 1, 4, 30)));
        Append(wal, G, 1, 2);
        Work(wal, 1, 100);
        var pin = Assert.Single(wal.OldestPins());
        Assert.Equal((4UL, 2UL), (pin.Through.Value, pin.Registers));
        wal.Release(G, pin.Through);
        Work(wal, 101, 2);
        pin = Assert.Single(wal.OldestPins());
        Assert.Equal((0UL, 2UL), (pin.Through.Value, pin.Registers));
    }

    [Fact]
    [Trait("Hazard", "12")]
    public void Nothing_of_a_register_record_is_told_before_it_is_durable_and_one_sync_serves_entries_and_registers_of_all_groups()
    {
        var disk = new SimulatedDisk();
        using var wal = Wal.Open(disk, Small);
        Work(wal, 1, 1);
        var operations = new List<DiskOperation>();
        disk.Observer = (operation, _) => operations.Add(operation);
        for (ulong group = 1; group <= 5; group++)
        {
            wal.Append(new GroupId(group), Workload.Persist(Workload.Entries(1, 1, 2, 30)));
            Assert.Equal(1UL, wal.AppendRegisters(new GroupId(group), Blob(group)));
        }

        Assert.True(wal.MustSync);
        Assert.Empty(operations);
        Assert.Empty(wal.RecoveredRegisters(new GroupId(1)));
        Assert.Equal((0UL, 0UL), wal.RegisterNumbers(new GroupId(1)));
        wal.Sync();
        Assert.Equal([DiskOperation.Write, DiskOperation.Sync], operations);
        Assert.False(wal.MustSync);
        Assert.Equal(Blob(5), Assert.Single(wal.RecoveredRegisters(new GroupId(5))).Bytes.ToArray());
        disk.Observer = null;
    }

    [Fact]
    [Trait("Hazard", "12")]
    public void A_register_record_that_was_synced_outlives_a_crash_and_one_that_was_not_is_not_there()
    {
        var disk = new SimulatedDisk();
        var wal = Wal.Open(disk, Small);
        Append(wal, G, 1, 2);
        _ = wal.AppendRegisters(G, Blob(3));
        disk.Crash(1);
        using var again = Wal.Open(disk, Small);
        AssertHolds(again, G, 1, 2);
        Append(again, G, 3, 3);
    }

    [Fact]
    public void A_group_that_is_forgotten_begins_anew_with_the_first_number_and_nothing_of_before()
    {
        for (var operations = 0; ; operations++)
        {
            var completed = false;
            foreach (var seed in new ulong[] { 1, 2, 3, 4 })
            {
                var disk = new SimulatedDisk();
                var wal = Wal.Open(disk, Small);
                Append(wal, G, 1, 4);
                wal.ReleaseRegisters(G, 1);
                wal.Sync();
                disk.PowerOffAfter(operations);
                var forgotten = false;
                var begun = false;
                try
                {
                    wal.Forget(G);
                    wal.Sync();
                    forgotten = true;
                    Work(wal, 1, 100); // The heads of new segments must not restore the group.
                    Assert.Equal(1UL, wal.AppendRegisters(G, Blob(77)));
                    wal.Sync();
                    begun = true;
                    Work(wal, 101, 40);
                    completed = true;
                }
                catch (PowerOffException)
                {
                }

                disk.Crash(seed);
                using var again = Wal.Open(disk, Small);
                var found = again.RecoveredRegisters(G).Select(static r => r.Number).ToArray();
                var numbers = again.RegisterNumbers(G);
                Assert.True(
                    (!forgotten && found.SequenceEqual([2UL, 3UL, 4UL]) && numbers == (1, 4))
                    || (!begun && found.Length == 0 && numbers == (0, 0))
                    || (forgotten && found is [1UL] && numbers == (0, 1)),
                    $"{operations}/{seed}: {string.Join(' ', found)} {numbers}");
            }

            if (completed)
            {
                Assert.InRange(operations, 50, 1000);
                return;
            }

            operations += operations < 20 ? 0 : 6;
        }
    }

    [Fact]
    public void A_group_that_is_forgotten_holds_no_segment_any_more()
    {
        var disk = new SimulatedDisk();
        using (var wal = Wal.Open(disk, Small))
        {
            Append(wal, G, 1, 4);
            Work(wal, 1, 100);
            Assert.InRange(wal.SegmentCount, 5, 40);
            wal.Forget(G);
            Work(wal, 101, 2);
            Assert.InRange(wal.SegmentCount, 1, 3);
        }

        using var again = Wal.Open(disk, Small);
        Assert.InRange(again.SegmentCount, 1, 3);
        Assert.DoesNotContain(again.OldestPins(), static p => p.Group == G);
    }

    [Fact]
    [Trait("Hazard", "24")]
    public void A_snapshot_that_is_installed_leaves_register_records_alone()
    {
        var disk = new SimulatedDisk();
        using (var wal = Wal.Open(disk, Small))
        {
            wal.Append(G, Workload.Persist(Workload.Entries(1, 1, 9, 30)));
            Append(wal, G, 1, 2);
            wal.Append(G, new Effect.Persist(default, null, null, [], true, new LogBase(new LogIndex(50), new Term(3))));
            Append(wal, G, 3, 3);
            Work(wal, 1, 100);
        }

        using var again = Wal.Open(disk, Small);
        AssertHolds(again, G, 1, 3);
        Assert.Equal(new LogIndex(50), again.Recovered(G).LastIndex);
    }

    [Fact]
    [Trait("Hazard", "10")]
    public void A_register_record_torn_anywhere_at_the_end_is_truncated_and_the_log_goes_on()
    {
        for (var lost = 1; lost < 32; lost++)
        {
            var disk = new SimulatedDisk();
            var options = new WalOptions { SegmentBytes = 16 << 10, GenerationSeed = 5 };
            var wal = Wal.Open(disk, options);
            Append(wal, G, 1, 2);
            var name = disk.List()[0];
            var old = disk.Content(name);
            var blob = Workload.Registers(3, 2400);
            _ = wal.AppendRegisters(G, blob);
            wal.Sync();
            _ = SmallLog.LoseSectors(disk, name, old, lost);
            using (var recovered = Wal.Open(disk, options))
            {
                AssertHolds(recovered, G, 1, 2);
                Assert.Equal(3UL, recovered.AppendRegisters(G, blob));
                recovered.Sync();
            }

            using var again = Wal.Open(disk, options);
            Assert.Equal(blob, again.RecoveredRegisters(G).Last().Bytes.ToArray());
        }
    }

    [Fact]
    [Trait("Hazard", "11")]
    public void A_flipped_bit_in_a_register_record_that_others_follow_is_refused()
    {
        var disk = new SimulatedDisk();
        var wal = Wal.Open(disk, Small);
        Append(wal, G, 1, 4);
        var name = disk.List()[0];
        var content = disk.Content(name);
        var at = content.AsSpan().IndexOf(Blob(2));
        for (var bit = -32 * 8; bit < Blob(2).Length * 8; bit++)
        {
            var place = at + (bit >> 3);
            content[place] ^= (byte)(1 << (bit & 7));
            var damaged = disk.Copy();
            damaged.SetContent(name, content);
            content[place] ^= (byte)(1 << (bit & 7));
            Assert.Contains(
                "is damaged", Assert.Throws<WalCorruptException>(() => Wal.Open(damaged, Small)).Message, StringComparison.Ordinal);
        }
    }

    [Fact]
    [Trait("Hazard", "11")]
    public void A_register_record_that_rots_before_it_is_read_back_is_refused()
    {
        var disk = new SimulatedDisk();
        using (var wal = Wal.Open(disk, Small))
        {
            Append(wal, G, 1, 4);
        }

        using var again = Wal.Open(disk, Small);
        var name = disk.List()[0];
        var content = disk.Content(name);
        content[content.AsSpan().IndexOf(Blob(3)) + 2] ^= 4;
        disk.SetContent(name, content);
        var e = Assert.Throws<WalCorruptException>(() => again.RecoveredRegisters(G).ToList());
        Assert.Matches($"{name}, offset \\d+: register records 1 to 4 of group .* don't read back", e.Message);
    }

    [Fact]
    public void Records_of_any_size_are_read_back_among_those_of_other_groups_also_one_larger_than_a_segment()
    {
        var disk = new SimulatedDisk();
        int[] sizes = [1, 7, 8, 9, 900, 20_000, 3, 70_000, 1];
        using (var wal = Wal.Open(disk, Small))
        {
            for (var i = 0; i < sizes.Length; i++)
            {
                Assert.Equal((ulong)i + 1, wal.AppendRegisters(G, Workload.Registers((ulong)i, sizes[i])));
                _ = wal.AppendRegisters(Busy, Blob((ulong)i));
                wal.Append(Busy, Workload.Persist(Workload.Entries((ulong)i + 1, 1, 1, 50)));
                if (i % 2 == 0)
                {
                    wal.Sync();
                }
            }
        }

        using var again = Wal.Open(disk, Small);
        Assert.Equal(
            string.Join(' ', sizes.Select(static (size, i) => Convert.ToHexString(Workload.Registers((ulong)i, size)))),
            string.Join(' ', again.RecoveredRegisters(G).Select(static r => Convert.ToHexString(r.Bytes.Span))));
        Assert.InRange(again.RegisterBytes(G), 91_000, 92_000);
    }

    [Fact]
    public void A_segment_is_not_used_again_while_its_register_records_are_read()
    {
        using var wal = Wal.Open(new SimulatedDisk(), Small);
        Append(wal, G, 1, 60);
        using var reading = wal.RecoveredRegisters(G).GetEnumerator();
        Assert.True(reading.MoveNext());
        wal.ReleaseRegisters(G, 60);
        Work(wal, 1, 200);
        for (ulong number = 2; number <= 60; number++)
        {
            Assert.True(reading.MoveNext());
            Assert.Equal(Blob(number), reading.Current.Bytes.ToArray());
        }

        Assert.False(reading.MoveNext());
    }

    [Fact]
    public void What_was_never_appended_is_not_released_and_a_group_that_is_not_here_has_nothing_to_release()
    {
        using var wal = Wal.Open(new SimulatedDisk(), Small);
        wal.ReleaseRegisters(G, 5);
        Assert.Empty(wal.Groups);
        _ = wal.AppendRegisters(G, Blob(1));
        _ = Assert.Throws<ArgumentOutOfRangeException>(() => wal.ReleaseRegisters(G, 2));
        _ = Assert.Throws<ArgumentOutOfRangeException>(() => wal.AppendRegisters(G, default));
        wal.ReleaseRegisters(G, 1);
        wal.Sync();
        Assert.Equal((1UL, 1UL), wal.RegisterNumbers(G));
        Assert.Empty(wal.RecoveredRegisters(G));
    }

    private static byte[] Blob(ulong number) => Workload.Registers(number, 40 + (int)(number % 9));

    private static void Append(Wal wal, GroupId group, ulong from, ulong to)
    {
        for (var number = from; number <= to; number++)
        {
            Assert.Equal(number, wal.AppendRegisters(group, Blob(number)));
            wal.Sync();
        }
    }

    private static void AssertHolds(Wal wal, GroupId group, ulong from, ulong to)
    {
        var next = from;
        foreach (var (number, bytes) in wal.RecoveredRegisters(group))
        {
            Assert.Equal(next++, number);
            Assert.Equal(Blob(number), bytes.ToArray());
        }

        Assert.Equal(to + 1, next);
    }

    // Fills segments with entries that are soon released.
    private static void Work(Wal wal, ulong first, int count)
    {
        for (var i = first; i < first + (ulong)count; i++)
        {
            wal.Append(Busy, Workload.Persist(Workload.Entries(i, 1, 1, 200)));
            wal.Release(Busy, new LogIndex(i - 1));
            wal.Sync();
            wal.PrepareSpare();
        }
    }
}
