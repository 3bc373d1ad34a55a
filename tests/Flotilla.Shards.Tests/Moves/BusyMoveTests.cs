using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;

namespace Flotilla.Shards.Tests.Moves;

/// <summary>A long move ends although leaders change, and however fast clients write.</summary>
[Trait("Hazard", "44")]
public sealed class BusyMoveTests
{
    private const int Records = BusyMove.Records;

    [Theory, InlineData(1), InlineData(2), InlineData(3), InlineData(4), InlineData(5)]
    public void Each_new_leader_continues_at_the_bookmark(ulong seed)
    {
        var random = new SplitMix64(seed);
        var move = new BusyMove();
        move.Step(20);
        var writes = 0;
        move.ArrivesWithin(2000, () =>
        {
            // Mostly near the end of what was sent, where old and new attempts overlap.
            var edge = int.Parse(move.Sent.FindLast(static item => item.Kind == ChunkItemKind.Record).Key.Span[3..]);
            var number = random.Chance(0.5) ? (int)random.Below(Records) : Math.Max(0, edge - 30 + (int)random.Below(60));
            writes++;
            if (random.Chance(0.5))
            {
                move.Write([number]);
            }
            else
            {
                move.Delete(number);
            }

            if (random.Chance(0.05))
            {
                if (random.Chance(0.5))
                {
                    move.LoseMessages();
                }

                move.Source.Elect();
            }
        });

        var elections = (int)move.Source.Term.Value - 1;
        Assert.True(elections >= 3, $"{elections} elections");
        Assert.DoesNotContain(move.Sent, static item => item.Kind == ChunkItemKind.Reset);
        Assert.InRange(move.Sent.Count, Records - writes, Records + writes + (150 * elections));
        move.Step(10);
        Assert.Empty(move.Source.Machine.Store.Journals);
    }

    [Fact]
    public void A_wrong_bookmark_costs_another_attempt_and_no_record()
    {
        var move = new BusyMove();
        move.Step(20);
        var machine = move.Source.Machine;
        move.Take(new ShardLogEntry.Bookmark(machine.Ownership.Outgoing.Single().Begin, machine.LastApplied, BusyMove.Key(Records - 1)));
        move.Source.Elect();
        move.ArrivesWithin(1000);
        Assert.Contains(move.Sent, static item => item.Kind == ChunkItemKind.Reset);
    }

    [Fact]
    public void A_journal_that_has_forgotten_writes_offers_no_bookmark_before_them()
    {
        var outgoing = new BusyMove().Source.Machine.Ownership.Outgoing.Single();
        var journal = new MoveJournal(outgoing, since: new LogIndex(10));
        Assert.Null(FromAfterBookmark(through: 9));
        Assert.NotNull(FromAfterBookmark(through: 10));

        byte[] key = [.. BusyMove.Key(0), .. new byte[4000]];
        for (var bytes = 0; bytes < 2 * MoveJournal.MaxBytes; bytes += key.Length)
        {
            journal.Note(new LogIndex(11), key);
        }

        Assert.InRange(journal.Written.Sum(static written => written.Length), 1, MoveJournal.MaxBytes);
        Assert.Null(journal.From);
        Assert.NotNull(FromAfterBookmark(through: 11));
        Assert.Null(FromAfterBookmark(through: 0));

        byte[]? FromAfterBookmark(ulong through)
        {
            journal.Keep(new ShardLogEntry.Bookmark(outgoing.Begin, new LogIndex(through), BusyMove.Key(1)));
            return journal.From;
        }
    }

    [Theory, InlineData(false, 1), InlineData(true, 3000)]
    public void The_scan_waits_while_the_target_exceeds_its_rate_limit(bool missesTheEnd, int msUntilItGoesOn)
    {
        var move = new BusyMove();
        move.Step(10);
        move.TargetAllowance = -1 << 20;
        move.Step(2);
        var sent = move.Sent.Count;
        move.Step(10);
        move.Write([0]);
        move.Step(100);
        Assert.Contains(move.Sent[sent..], static item => item.Key.Span.SequenceEqual(BusyMove.Key(0)));
        Assert.InRange(move.Sent.Count - sent, 1, 50);

        sent = move.Sent.Count;
        move.TargetAllowance = 1;
        move.LosesAnswers = missesTheEnd;
        move.Step();
        move.LosesAnswers = false;
        move.Step(msUntilItGoesOn);
        Assert.True(move.Sent.Count > sent);
        move.ArrivesWithin(1000);
    }

    [Fact]
    public void A_new_leader_waits_as_long_for_a_large_move_as_the_last_one()
    {
        var move = new BusyMove(valueBytes: 8000);
        move.Step(900);
        move.Source.Elect();
        move.TargetHasMemory = false;
        move.Step((int)BusyMove.Options.TimeoutMs + 400);
        Assert.Equal(OutgoingPhase.Copying, move.Source.Machine.Ownership.Outgoing.Single().Phase);
        move.Step(1000);
        Assert.DoesNotContain(move.Source.Machine.Ownership.Outgoing, static outgoing => outgoing.Phase == OutgoingPhase.Copying);
    }

    [Fact]
    public void A_scan_without_allowance_overtakes_clients_that_add_records_ahead_of_it()
    {
        var move = new BusyMove { Allowance = 0 };
        var next = Records;
        move.ArrivesWithin(3000, () =>
        {
            move.Write(Enumerable.Range(next, 100));
            next += 100;
            move.Allowance = move.Source.Machine.Store.Moving is [{ Unsent: not null }] ? 0 : 1;
        });
    }

    [Fact]
    public void A_scan_without_allowance_keeps_changes_a_small_part_of_what_is_sent()
    {
        var move = new BusyMove();
        move.Step(10);
        var next = 0;
        move.ArrivesWithin(1000, () =>
        {
            move.Write([next++ % 100]);
            move.Allowance = move.Source.Machine.Store.Moving is [{ Unsent: not null }] ? 0 : 1;
        });
        Assert.InRange(move.Sent.Count, Records, Records * 4 / 3);
    }

    [Theory, InlineData(50, 20), InlineData(3, 1000)]
    public void Clients_that_write_faster_than_the_target_takes_it_are_slowed_down(int puts, int valueBytes)
    {
        var move = new BusyMove();
        var next = 0;
        move.ArrivesWithin(3000, () =>
        {
            Assert.All(move.Source.Machine.Store.Moving, static records =>
                Assert.InRange(records.ChangedBytes, 0, records.Unsent is null ? long.MaxValue : BusyMove.Options.MaxBacklogBytes));
            move.Write(Enumerable.Range(next, puts).Select(number => number % (10 * puts)), valueBytes);
            next += puts;
        });
    }

    [Fact]
    public void Clients_wait_neither_for_a_silent_target_nor_for_all_that_it_has_missed()
    {
        var move = new BusyMove();
        move.Step(40);
        var heldMs = 0;
        for (var ms = 0; ms < 100; ms++)
        {
            move.Write(Enumerable.Range(4 * ms, 4).Concat(Enumerable.Range(Records + (40 * ms), 40)));
            move.LoseMessages();
            move.Step();
            heldMs += move.TakesWrites ? 0 : 1;
        }

        Assert.InRange(heldMs, 1, BusyMove.Options.RetryMs + 1);
        heldMs = 0;
        for (var ms = 0; ms < 200; ms++)
        {
            move.Step();
            heldMs += move.TakesWrites ? 0 : 1;
        }

        Assert.InRange(heldMs, 0, 2);
        move.ArrivesWithin(1000);
    }

    [Fact]
    public void A_leader_that_is_elected_while_the_move_catches_up_has_a_recent_bookmark()
    {
        var move = new BusyMove();
        var source = move.Source;
        for (var next = 0; source.Driver!.Progress(source.Machine, default) is not [{ Rounds: 6 }]; next++)
        {
            Assert.InRange(next, 0, 2000);
            move.Write(Enumerable.Range(10 * (next % 100), 10));
            move.Step();
        }

        Assert.InRange(source.Machine.Store.Journals.Single().Written.Count(), 1, 250);
        source.Elect();
        move.ArrivesWithin(100);
        Assert.DoesNotContain(move.Sent, static item => item.Kind == ChunkItemKind.Reset);
    }
}
