using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Apply;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Testing;
using static Flotilla.Shards.Tests.Harness.Words;

namespace Flotilla.Shards.Tests.Image;

/// <summary>Random histories with an image in the middle. The restored machine must then behave like the original.</summary>
public sealed class ImageHistoryTests
{
    private static readonly ulong Seeds = Soak.IsOn ? 25UL : 12;
    private const int Entries = 500;

    [Fact, Slow]
    [Trait("Hazard", "26")]
    [Trait("Hazard", "8")]
    public void A_machine_out_of_an_image_answers_and_ends_up_like_the_one_that_it_was_taken_of()
    {
        var seen = new Dictionary<ResultCode, int>();
        var most = (Sessions: 0, Results: 0L, Keys: 0L, Large: 0);
        ResultCode[] codes = [
            ResultCode.Ok, ResultCode.NotFound, ResultCode.VersionMismatch, ResultCode.BadRequest, ResultCode.NotOwner,
            ResultCode.Overloaded, ResultCode.SessionExpired];

        // The histories must contain every refusal, and images with all kinds of state. If chance has left one out, further seeds run.
        for (var seed = 1UL; seed <= Seeds || (seed <= 100 && !IsCovered()); seed++)
        {
            var image = Run(seed, seen);
            most = (
                Math.Max(most.Sessions, image.Sessions.Length),
                Math.Max(most.Results, image.ResultCount),
                Math.Max(most.Keys, image.Keys.Count),
                most.Large + (image.Records.Bytes > 400_000 ? 1 : 0));
        }

        Assert.True(IsCovered(), $"{most}; {string.Join(", ", seen)}");

        bool IsCovered() =>
            codes.All(code => seen.GetValueOrDefault(code) > 100)
            && most is { Sessions: > 8, Results: > 12, Keys: > 8 }
            && most.Large > (Soak.IsOn ? 3 : 1);
    }

    private static StateImage Run(ulong seed, Dictionary<ResultCode, int> seen)
    {
        // In every second history, lives are so long that jumps of time extend them.
        var (level, unitMs) = seed % 2 == 0 ? (FormatLevel.First, 1) : (ReplayRule.Outages, 1000);
        var history = new History(seed, unitMs);
        var random = new SplitMix64(seed * 77);
        var original = new LogOf(new BTree(), History.OwnedSlots, level);
        var takeAt = 1 + random.Below(Entries - 50);
        StateImage? image = null;
        StateMachine? restored = null;
        StateMachine? model = null;
        List<byte[]>? blocks = null;
        var writeAt = takeAt + 1 + random.Below(40);
        var since = new List<(Entry Entry, List<CommandResult> Results, ulong Digest, long NextExpiryMs)>();
        for (var i = 1; i <= Entries; i++)
        {
            var entry = history.Next(original.Machine.LastApplied, original.Machine);
            var results = new List<CommandResult>();
            original.Apply(in entry, results);
            history.Applied(results);
            foreach (var result in results)
            {
                seen[result.Code] = seen.GetValueOrDefault(result.Code) + 1;
            }

            since.Add((entry, results, original.Machine.StateDigest(), original.Machine.NextExpiryMs));
            if (i == takeAt)
            {
                image = original.Machine.TakeImage(default);
                since.Clear();
                restored = Images.Restored(original.Machine); // Restored at once, from a second image of the same moment.
                Same(original.Machine, restored);
            }
            else if (i == writeAt)
            {
                // The machine has changed much since, but the image has not.
                blocks = Images.Blocks(image!);
                Assert.Equal(Images.Blocks(restored!.TakeImage(default)), blocks);
                model = Images.Read(blocks, new SortedStore()).Machine;
                model.Level = level;
                foreach (var step in since)
                {
                    Step(restored, step.Entry, step.Results, step.Digest, step.NextExpiryMs);
                    Step(model, step.Entry, step.Results, step.Digest, step.NextExpiryMs);
                }
            }
            else if (model is not null)
            {
                Step(restored!, entry, results, since[^1].Digest, since[^1].NextExpiryMs);
                Step(model, entry, results, since[^1].Digest, since[^1].NextExpiryMs);
            }
        }

        // An image taken from a restored machine with another store is the same.
        Assert.Equal(Images.Blocks(original.Machine.TakeImage(default)), Images.Blocks(model!.TakeImage(default)));
        Same(original.Machine, Images.Restored(model));
        return image!;
    }

    private static void Step(StateMachine machine, Entry entry, List<CommandResult> expected, ulong digest, long nextExpiryMs)
    {
        var results = new List<CommandResult>();
        new EntryRun(machine).Begin(in entry, results);
        Assert.Equal(expected.Select(Printed).ToArray(), results.Select(Printed).ToArray());
        Assert.Equal(digest, machine.StateDigest());
        Assert.Equal(nextExpiryMs, machine.NextExpiryMs);
    }

    private static void Same(StateMachine expected, StateMachine actual)
    {
        Assert.Equal(
            (
                expected.LastApplied, expected.LastTerm, expected.LogTimeMs, expected.NextExpiryMs, expected.SessionCount,
                expected.RecordedResultCount, expected.IdempotencyKeyCount, expected.Records.Count),
            (
                actual.LastApplied, actual.LastTerm, actual.LogTimeMs, actual.NextExpiryMs, actual.SessionCount,
                actual.RecordedResultCount, actual.IdempotencyKeyCount, actual.Records.Count));
        Assert.Equal(expected.StateDigest(), actual.StateDigest());
    }
}
