using System.Collections.ObjectModel;
using System.Text.Json;

namespace Flotilla.Client.Tests;

/// <summary>Jobs that release 1.10.0 has enqueued.</summary>
public sealed class EarlierPayloadTests
{
    [Fact]
    public void A_read_only_member_that_cannot_be_deserialized_is_skipped() =>
        Assert.Equal("ann", new JobQueue<Tagged>("tags").ReadPayload("""{"name":"ann","tags":["ann"]}"""u8.ToArray()).Name);

    [Fact]
    public void A_tuple_that_was_stored_without_its_items_fails_its_attempt() =>
        Assert.Throws<JsonException>(static () => new JobQueue<(string, int)>("pairs").ReadPayload("{}"u8.ToArray()));

    private sealed record Tagged(string Name)
    {
        public ReadOnlyCollection<string> Tags { get; } = new([Name]);
    }
}
