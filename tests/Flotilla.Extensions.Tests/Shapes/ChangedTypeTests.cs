using System.Text.Json;
using System.Text.Json.Serialization;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Extensions.Tests.Queues;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Flotilla.Extensions.Tests.Shapes;

/// <summary>JSON that was written with another version of its type, or by release 1.10.0.</summary>
public sealed partial class ChangedTypeTests(SharedCluster shared) : QueueTest(shared)
{
    [Theory]
    [InlineData("""{"CUSTOMER":"ann","lines":[{"price":3}],"pet":{"$type":"dog","name":"rex","tricks":1}}""", null)]
    [InlineData("""{"customer":"ann","isLarge":false}""", null)]
    [InlineData("""{"customer":"ann","lines":[],"pet":null,"removed":1}""", null)]
    [InlineData("""{"client":"ann","lines":[],"pet":null}""", "member \"client\", and lacks \"customer\" of Order")]
    [InlineData("""{"customer":"ann","lines":[{"cost":3}],"pet":null}""", "member \"cost\", and lacks \"price\" of Pen")]
    [InlineData("""{"customer":"ann","lines":[{}],"pet":null,"price":3}""", "member \"price\", and lacks \"price\" of Pen")]
    [InlineData("""{"customer":"ann","lines":[],"pet":{"$type":"dog","name":"rex","skills":1}}""", "lacks \"tricks\" of Dog")]
    public async Task A_payload_with_a_renamed_member_is_kept_and_a_record_is_still_read(string json, string? error)
    {
        Assert.NotNull(((FlotillaBytes)json).As<Order>());

        await Db.EnqueueAsync(new JobQueue<JsonElement>(Emails.Name, Own), JsonElement.Parse(json));
        var builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Services.AddSingleton(_ => SharedCluster.Connect(Shared.Cluster.ConnectionString, TimeProvider.System));
        builder.AddFlotilla().WithPrefix(Own).WithWorker<Order, Idle>(Emails.Name, WorkerApp.Lasting with { MaxAttempts = 1 });
        using var host = builder.Build();
        await host.StartAsync();
        await (error is null ? DrainedAsync() : UntilAsync(JobState.Dead, 1));
        await host.StopAsync();

        if (error is not null)
        {
            var dead = Assert.Single(await JobsAsync(JobState.Dead));
            Assert.Equal(json, dead.Payload);
            Assert.Contains(error, dead.Error, StringComparison.Ordinal);
        }
    }

    [Fact]
    public void Records_of_release_1_10_are_read()
    {
        Assert.Equal((null, 0), ((FlotillaBytes)"{}").As<(string?, int)>());
        Assert.Equal(17, ((FlotillaBytes)"""{"order":17}""").As<PrivateSetter>()!.Order);
        Assert.Equal("ann", ((FlotillaBytes)"""{"name":"ann","gift":{"price":3}}""").As<WithGift>()!.Name);
        Assert.Equal(17, ((FlotillaBytes)"""{"order":17}""").As<RequiredField>()!.Order);
    }

    [Fact]
    public void Computed_members_are_still_written() => Assert.Equal(
        """{"pens":[{"price":3}],"view":[{"price":3}],"sorted":[{"price":3}],"cheapest":{"price":3},"count":1}""",
        FlotillaBytes.Json(new WithViews([new Pen(3)])).ToString());

    [Fact]
    public void A_context_without_options_reads_what_the_default_options_wrote() =>
        Assert.Equal(new Pen(3), FlotillaBytes.Json(new Pen(3)).As(GeneratedShapes.Default.Pen));

    [Fact]
    public async Task Letters_and_markup_count_against_the_limit_of_a_payload_with_their_own_size()
    {
        var text = string.Concat(Enumerable.Repeat("<я>", 60_000));
        await Db.EnqueueAsync(Emails, text);
        await Db.EnqueueAsync(new JobQueue<string>(Emails.Name, GeneratedShapes.Default.String, Own), text);
        Assert.Equal([text, text], await PayloadsAsync(JobState.Waiting));
        Assert.Equal("\"\\u003Cя\"", FlotillaBytes.Json("<я").ToString());
    }

    [Fact]
    public void A_context_that_only_serializes_still_writes() =>
        Assert.Equal("""{"Price":3}""", FlotillaBytes.Json(new Pen(3), WriteOnly.Default.Pen).ToString());

    [Fact]
    public void A_record_that_is_declared_as_object_is_checked_as_its_real_type()
    {
        Assert.Equal(("ann", 70), FlotillaBytes.Json<object>(("ann", 70)).As<(string, int)>());
        Assert.Throws<NotSupportedException>(() => FlotillaBytes.Json<object>(new HiddenState { Secret = 17 }));
    }

    private sealed record Order(string Customer, List<Pen> Lines, Animal? Pet)
    {
        public bool IsLarge => Lines is { Count: > 9 };
    }

    private sealed record WithGift(string Name)
    {
        public IPriced Gift { get; } = new Pen(3);
    }

    private sealed class Idle : IJobHandler<Order>
    {
        public Task HandleAsync(Job<Order> job, FlotillaTransaction tx, CancellationToken cancel) => Task.CompletedTask;
    }

    [JsonSourceGenerationOptions(GenerationMode = JsonSourceGenerationMode.Serialization), JsonSerializable(typeof(Pen))]
    private sealed partial class WriteOnly : JsonSerializerContext;
}
