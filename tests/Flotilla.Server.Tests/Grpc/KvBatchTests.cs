using System.Text;
using Flotilla.Contracts.Protos;
using Flotilla.Node;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Wire.Rpc;
using static Flotilla.Server.Tests.Grpc.KvFixture;

namespace Flotilla.Server.Tests.Grpc;

/// <summary>The methods Batch and GetMany.</summary>
public sealed class KvBatchTests
{
    [Fact]
    public async Task Each_command_is_answered_as_the_single_call_would_be()
    {
        await using var kv = await StartAsync();
        var answer = await kv.BatchAsync(Batch(
            Put("a", "1"),
            new BatchCommand { Get = new GetRequest { Key = Bytes("a") } },
            new BatchCommand(),
            new BatchCommand { Put = new PutRequest { Key = Bytes("n"), Increment = -7 } },
            new BatchCommand { Put = new PutRequest { Key = Bytes("a"), Value = Bytes("2"), OnlyIfAbsent = true } },
            new BatchCommand { Get = new GetRequest { Key = Bytes("none") } },
            new BatchCommand { Delete = new DeleteRequest { Key = Bytes("a") } },
            new BatchCommand { Delete = new DeleteRequest { Key = Bytes("a") } }));
        var results = answer.Results;
        Assert.Equal("1.0.1.0", results[0].Put.Version);
        Assert.Equal(("1", "1.0.1.0"), (results[1].Get.Value.ToStringUtf8(), results[1].Get.Version));
        Assert.Equal(BatchResult.ResultOneofCase.None, results[2].ResultCase);
        Assert.Equal((-7, "1.0.2.0"), (results[3].Put.Number, results[3].Put.Version));
        var mismatch = results[4].Failure;
        Assert.Equal((int)RpcCode.FailedPrecondition, mismatch.Status);
        Assert.Equal(("version_mismatch", "1.0.1.0"), (mismatch.Trailers["flotilla-code"], mismatch.Trailers["flotilla-version"]));
        Assert.Contains("Nothing was written", mismatch.Message, StringComparison.Ordinal);
        Assert.Equal("not_found", results[5].Failure.Trailers["flotilla-code"]);
        Assert.Equal((true, false), (results[6].Delete.Deleted, results[7].Delete.Deleted));
    }

    [Fact, Trait("Hazard", "34")]
    public async Task The_key_of_the_call_names_each_write_by_its_place()
    {
        await using var kv = await StartAsync();
        var metadata = new[] { ("idempotency-key", "id;life=60"), ("idempotency-retry", "true") };
        await kv.BatchAsync(Batch(new BatchCommand(), Put("a", "1"), Put("b", "2")), metadata);
        var keys = kv.Gateway.Writes.Select(
            static write => Encoding.ASCII.GetString(Assert.IsType<WriteIdentity.ByKey>(write.Command.WriteIdentity).Key.Span));
        Assert.Equal("id/1 id/2", string.Join(' ', keys));
        Assert.True(kv.Gateway.LastOptions.IsRetry);
    }

    [Fact]
    public async Task What_makes_no_sense_is_named_by_its_place_and_nothing_is_done()
    {
        await using var kv = await StartAsync();
        var bad = new (BatchCommand Command, string Code, string Why)[]
        {
            (Put("", "x"), "bad_request", "key is empty"),
            (Put("a", new string('v', (1 << 20) + 1)), "too_large", "limit"),
            (new BatchCommand { Put = new PutRequest { Key = Bytes("a"), Prepare = true } }, "bad_request", "prepare"),
            (new BatchCommand { Get = new GetRequest { Key = Bytes("a"), Stale = true } }, "bad_request", "on the batch"),
            (new BatchCommand { Delete = new DeleteRequest { Key = Bytes("a"), ExpectedVersion = "7" } }, "bad_request", "not a version"),
        };
        foreach (var (command, code, why) in bad)
        {
            var failure = await Assert.ThrowsAsync<RpcException>(() => kv.BatchAsync(Batch(Put("b", "x"), command)));
            Assert.Equal(code, failure.Status.FlotillaCode);
            Assert.StartsWith("commands[1]: ", failure.Status.Message, StringComparison.Ordinal);
            Assert.Contains(why, failure.Status.Message, StringComparison.Ordinal);
        }

        var many = Batch([.. Enumerable.Repeat(Put("a", "x"), IGateway.MaxBatch + 1)]);
        Assert.Equal("too_large", (await Assert.ThrowsAsync<RpcException>(() => kv.BatchAsync(many))).Status.FlotillaCode);
        Assert.Empty(kv.Gateway.Writes);
    }

    [Fact]
    public async Task Values_that_the_answer_has_no_space_for_are_to_be_read_again()
    {
        await using var kv = await StartAsync();
        await kv.PutAsync(new PutRequest { Key = Bytes("a"), Value = Bytes(new string('a', 1 << 20)) });
        var get = new BatchCommand { Get = new GetRequest { Key = Bytes("a") } };
        var results = (await kv.BatchAsync(Batch(get, get, get, get))).Results;
        Assert.All(results.Take(3), static result => Assert.Equal(1 << 20, result.Get.Value.Length));
        Assert.Equal("overloaded", results[3].Failure.Trailers["flotilla-code"]);
    }

    [Fact]
    public async Task All_or_nothing_goes_as_one_command()
    {
        await using var kv = await StartAsync();
        var check = new BatchCommand { Check = new CheckRequest { Key = Bytes("b"), ExpectedVersion = "1.0.3.0" } };
        var batch = Batch(Put("a", "x"), check);
        Assert.Equal("bad_request", (await Assert.ThrowsAsync<RpcException>(() => kv.BatchAsync(batch))).Status.FlotillaCode);
        batch.Atomic = true;
        kv.Gateway.OnExecute = (_, _) => new(Answered(ResultCode.Ok, new byte[] { 0, 1 }));
        var results = (await kv.BatchAsync(batch, ("idempotency-key", "id"))).Results;
        Assert.Equal(("1.0.9.0", BatchResult.ResultOneofCase.Check), (results[0].Put.Version, results[1].ResultCase));
        Assert.Equal(
            "id",
            Encoding.ASCII.GetString(Assert.IsType<WriteIdentity.ByKey>(Assert.Single(kv.Gateway.Writes).Command.WriteIdentity).Key.Span));

        kv.Gateway.OnExecute = (_, _) => new(Answered(ResultCode.VersionMismatch, new byte[] { 1 }));
        var status = (await Assert.ThrowsAsync<RpcException>(() => kv.BatchAsync(batch))).Status;
        Assert.Equal(("version_mismatch", "1"), (status.FlotillaCode, status.Trailer("flotilla-command")));
        Assert.Equal("1.0.9.0", status.Trailer("flotilla-version"));
    }

    [Fact]
    public async Task Up_to_1000_keys_are_read_together_in_their_order()
    {
        await using var kv = await StartAsync();
        await kv.BatchAsync(Batch(Put("a", "1"), Put("b", "2")));
        var records = (await kv.GetManyAsync("b", "none", "a", "b")).Records;
        Assert.Equal("b=2 a=1", string.Join(' ', records.Select(static one => $"{one.Key.ToStringUtf8()}={one.Value.ToStringUtf8()}")));
        foreach (var keys in new string[][] { [], ["a", ""], [.. Enumerable.Repeat("a", 1001)] })
        {
            Assert.Equal("bad_request", (await Assert.ThrowsAsync<RpcException>(() => kv.GetManyAsync(keys))).Status.FlotillaCode);
        }
    }

    private static Answer Answered(ResultCode code, byte[] value) =>
        FakeGateway.Answered(code) with { Result = new CommandResult(code, new Data.Version(1, 0, 9, 0), value) };

    private static BatchRequest Batch(params BatchCommand[] commands) => new() { Commands = { commands } };

    private static BatchCommand Put(string key, string value) => new() { Put = new PutRequest { Key = Bytes(key), Value = Bytes(value) } };
}
