using System.Text.Json;
using System.Text.Json.Serialization;
using Flotilla.Client;
using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Newtonsoft.Json;
using JsonException = System.Text.Json.JsonException;
using JsonSerializer = System.Text.Json.JsonSerializer;

namespace Flotilla.Extensions.Tests;

/// <summary>The client's public data types in the JSON of applications.</summary>
public sealed partial class SerializationTests(SharedCluster shared)
{
    private static readonly RecordVersion Version = RecordVersion.Parse($"1.2.{ulong.MaxValue}.4");
    private static readonly byte[] Bytes = [0, 0xFF, (byte)'"'];
    private static readonly CallError Error = new("no_quorum", "no leader", 503) { Command = 2 };
    private static readonly AtomicStep.Check Check = new(Bytes, Version);
    private static readonly RecordDocument Document =
        JsonSerializer.Deserialize("""{"key":"k","value":"v","version":"1.0.1.0"}""", DocumentsJson.Default.RecordDocument)!;

    private static readonly object[] Samples =
    [
        Version,
        new FlotillaBytes(Bytes),
        new FlotillaRecord("k", Bytes, Version) { Type = "hash", ExpiresAt = DateTimeOffset.UnixEpoch },
        new FlotillaChange(FlotillaChangeKind.Delete, "k", Bytes, Version, "cursor") { Digest = "d" },
        new CommitResult(Committed: true) { Version = Version, Versions = [Version], Sums = [7], FailedCheck = Check },
        Check,
        new AtomicStep.Put("k", Bytes, TimeSpan.FromSeconds(1)) { KeepExpiry = true },
        new AtomicStep.Delete("k"),
        new AtomicStep.Increment("k", 7) { TimeToLive = TimeSpan.FromSeconds(1) },
        new AtomicStep.Enqueue("emails", Bytes) { Prefix = "shop/", Delay = TimeSpan.FromSeconds(1), Id = "7", TraceParent = "parent" },
        new JobSelection("emails", JobState.Dead) { Prefix = "shop/", Id = "7" },
        new GetResult(CallOutcome.Failed, Bytes, "1.0.1.0", Error) { Type = "hash", ExpiresAt = DateTimeOffset.UnixEpoch },
        new BatchResult(CallOutcome.Failed, Bytes, "1.0.1.0", Error) { Type = "hash", ExpiresAt = DateTimeOffset.UnixEpoch },
        new AtomicResult(CallOutcome.Failed, [new BatchResult(CallOutcome.Ok, Bytes, "1.0.1.0", null)], "1.0.1.0", Error),
        new WriteResult(CallOutcome.Unknown, "1.0.1.0", Error),
        new IncrementResult(CallOutcome.Unknown, 7, Error),
        new DeletePrefixResult(CallOutcome.Unknown, 7, Error),
        new DocumentResult<RecordDocument>(CallOutcome.Failed, Document, Error),
        new WatchedChange("put", Document, "cursor"),
        new PutOptions { IfVersion = "1.0.1.0", IfAbsent = true, KeepExpiry = true, TimeToLive = TimeSpan.FromSeconds(1) },
        new FlotillaWatchOptions { From = "cursor", WithoutValues = true, Heartbeat = TimeSpan.FromSeconds(1) },
        Error,
        new HostPort("kv1", 8001),
        new Dictionary<RecordVersion, RecordVersion?> { [Version] = Version, [RecordVersion.None] = null },
    ];

    [Fact]
    public void Each_public_record_and_struct_has_a_sample()
    {
        // Options hold credentials and a clock. A command that went through JSON has no key, and the node refuses it.
        string[] exempt = [nameof(FlotillaClientOptions), nameof(BatchCommand)];
        var data = typeof(RecordVersion).Assembly.ExportedTypes
            .Where(static type => type is { IsValueType: true, IsEnum: false } || (type.GetMethod("<Clone>$") != null && !type.IsAbstract));
        Assert.Empty(data.Select(static type => type.Name).Except(exempt).Except(Samples.Select(static sample => sample.GetType().Name)));
    }

    [Fact]
    public void Each_sample_survives_both_serializers() => Assert.All(Samples, static sample =>
    {
        var type = sample.GetType();
        var json = JsonSerializer.Serialize(sample, JsonSerializerOptions.Web);
        Assert.DoesNotContain("{}", json, StringComparison.Ordinal);
        object?[] copies =
        [
            JsonSerializer.Deserialize(json, type, JsonSerializerOptions.Web),
            JsonConvert.DeserializeObject(JsonConvert.SerializeObject(sample), type),
        ];
        Assert.All(copies, copy => Assert.Equal(json, JsonSerializer.Serialize(copy, JsonSerializerOptions.Web)));
    });

    [Fact]
    public void A_version_is_its_text_also_in_a_generated_context()
    {
        Assert.Equal($"\"{Version}\"", JsonConvert.SerializeObject(Version));
        Assert.Equal($"\"{Version}\"", JsonSerializer.Serialize(Version, Generated.Default.RecordVersion));
        var record = new FlotillaRecord("k", Bytes, Version);
        Assert.Equal(record, FlotillaBytes.Json(record, Generated.Default.FlotillaRecord).As(Generated.Default.FlotillaRecord));
    }

    [Fact]
    public void A_batch_keeps_its_steps_or_the_serializer_throws()
    {
        var batch = new AtomicBatch().Check("a", Version).Put("b", Bytes, keepExpiry: true).Delete("c").Increment("d", 7);
        Assert.Equal(batch.Steps, FlotillaBytes.Json(batch).As<AtomicBatch>()!.Steps);
        Assert.Equal(batch.Steps, FlotillaBytes.Json(batch, Generated.Default.AtomicBatch).As(Generated.Default.AtomicBatch)!.Steps);
        Assert.Throws<JsonSerializationException>(() => JsonConvert.DeserializeObject<AtomicBatch>(JsonConvert.SerializeObject(batch)));
    }

    [Theory, InlineData("null"), InlineData("7"), InlineData("\"\""), InlineData("\"1.2.3\""), InlineData("{\"a\":1}"), InlineData("[]")]
    public void What_is_no_version_is_refused(string json)
    {
        Assert.Throws<JsonException>(() => JsonSerializer.Deserialize<RecordVersion>(json));
        Assert.NotNull(Record.Exception(() => JsonConvert.DeserializeObject<RecordVersion>(json)));
    }

    [Fact]
    public async Task A_record_that_release_1_9_wrote_as_JSON_is_read_and_its_lost_version_matches_nothing()
    {
        const string stored = """{"key":{"memory":"aw=="},"value":{"memory":"dg=="},"version":{},"type":null,"expiresAt":null}""";
        var record = JsonSerializer.Deserialize<FlotillaRecord>(stored, JsonSerializerOptions.Web)!;
        Assert.Equal("k v", $"{record.Key} {record.Value}");

        var key = SharedCluster.NewPrefix();
        Assert.Null(await shared.Database.TryPutAsync(key, "back", record.Version));
        Assert.True(await shared.Database.PutAsync(key, "new") > record.Version);
        Assert.Null(await shared.Database.TryPutAsync(key, "over", record.Version));
    }

    [Fact]
    public void Sortable_texts_have_the_order_of_their_versions()
    {
        var random = new Random(1);
        var versions = Enumerable.Range(0, 500).Select(_ => RecordVersion.Parse($"{Number()}.{Number()}.{Number()}.{Number()}")).ToList();
        var texts = versions.ConvertAll(static version => version.ToSortableString());
        Assert.Equal(versions.Order(), texts.Order(StringComparer.Ordinal).Select(RecordVersion.Parse));
        Assert.All(texts, static text => Assert.Equal(83, text.Length));

        ulong Number() => random.GetItems<ulong>([0, 9, 10, long.MaxValue, ulong.MaxValue], 1)[0];
    }

    [JsonSerializable(typeof(FlotillaRecord)), JsonSerializable(typeof(AtomicBatch))]
    private sealed partial class Generated : JsonSerializerContext;
}
