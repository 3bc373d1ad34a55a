using System.Text;
using System.Text.Json;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Version = Flotilla.Data.Version;

namespace Flotilla.Server.Tests.Http;

/// <summary><c>POST /batch</c> with <c>"atomic":true</c>.</summary>
public sealed class AtomicTests
{
    [Fact]
    public async Task It_goes_as_one_command_under_one_key_and_each_has_its_result()
    {
        var gateway = new FakeGateway { OnExecute = static (_, _) => new(Answered(ResultCode.Ok, [0, 1, 2, 3, 14, 1])) };
        await using var door = await HttpFixture.StartAsync(gateway: gateway);
        var answer = await door.SendAsync(
            "POST",
            "/batch",
            """
            {"atomic":true,"commands":[{"op":"put","key":"k1","value":"x","ifAbsent":true},
            {"op":"delete","key":"k2"},{"op":"delete","key":"k3"},
            {"op":"increment","key":"k4","increment":7},{"op":"check","key":"k5","ifVersion":"1.0.3.0"}]}
            """,
            headers: ("Idempotency-Key", "k"));
        Assert.Equal(
            """{"results":[{"status":200,"version":"1.0.9.0"},{"status":200,"deleted":true},{"status":200,"deleted":false},"""
                + """{"status":200,"value":"7","version":"1.0.9.0"},{"status":200}]}""",
            answer.Text);
        var command = Assert.Single(gateway.Writes).Command;
        Assert.Equal("k", Encoding.ASCII.GetString(Assert.IsType<WriteIdentity.ByKey>(command.WriteIdentity).Key.Span));
        Assert.Equal(
            [CommandKind.PutIfAbsent, CommandKind.Delete, CommandKind.Delete, CommandKind.Increment, CommandKind.Check],
            AtomicBatch.CommandsOf(command).Select(static inner => inner.Kind));
    }

    [Fact]
    public async Task If_a_condition_does_not_hold_the_answer_says_which()
    {
        var gateway = new FakeGateway { OnExecute = static (_, _) => new(Answered(ResultCode.VersionMismatch, [1])) };
        await using var door = await HttpFixture.StartAsync(gateway: gateway);
        var answer = await door.SendAsync(
            "POST", "/batch", """{"commands":[{"op":"delete","key":"a"},{"op":"check","key":"a","ifAbsent":true}],"atomic":true}""");
        Assert.StartsWith("commands[1]: ", answer.IsProblem(412, "version_mismatch"), StringComparison.Ordinal);
        Assert.Equal(("1", "1.0.9.0"), (answer.Of("command"), answer.Of("version")));
    }

    [Theory]
    [InlineData("""{"op":"get","key":"a"}""", 400, "bad_request", "no gets")]
    [InlineData("""{"op":"delete","key":"a"},null""", 400, "bad_request", "null entries")]
    [InlineData("", 400, "bad_request", "at least one")]
    [InlineData("""{"op":"check","key":"a"}""", 400, "bad_request", "One of \"ifVersion\" and \"ifAbsent\"")]
    public async Task What_can_not_be_one_is_refused(string commands, int status, string code, string why)
    {
        await using var door = await HttpFixture.StartAsync();
        var answer = await door.SendAsync("POST", "/batch", $$"""{"atomic":true,"commands":[{{commands}}]}""");
        Assert.Contains(why, answer.IsProblem(status, code), StringComparison.Ordinal);
        Assert.Empty(door.Gateway.Writes);
    }

    [Fact]
    public async Task It_has_up_to_1000_commands_and_a_mebibyte()
    {
        var gateway = new FakeGateway { OnExecute = static (_, _) => new(Answered(ResultCode.Ok, new byte[1000])) };
        await using var door = await HttpFixture.StartAsync(gateway: gateway);
        Assert.Equal(200, (await SendAsync(1000, 1000)).Status);
        (await SendAsync(1001, 1)).IsProblem(413, "too_large");
        (await SendAsync(2, 1 << 19)).IsProblem(413, "too_large");
        Assert.Single(gateway.Writes);

        Task<Reply> SendAsync(int count, int length)
        {
            var commands = Enumerable.Repeat(new { op = "put", key = "a", value = new string('v', length) }, count);
            return door.SendAsync("POST", "/batch", JsonSerializer.Serialize(new { atomic = true, commands }));
        }
    }

    [Fact]
    public async Task Checks_go_in_atomic_batches_alone()
    {
        await using var door = await HttpFixture.StartAsync();
        var answer =
            await door.SendAsync("POST", "/batch", """{"atomic":false,"commands":[null,{"op":"check","key":"a","ifAbsent":true}]}""");
        Assert.StartsWith("commands[1]: \"check\"", answer.IsProblem(400, "bad_request"), StringComparison.Ordinal);
        (await door.SendAsync("POST", "/batch", """{"atomic":1,"commands":[]}""")).IsProblem(400, "bad_request");
    }

    private static Node.Answer Answered(ResultCode code, byte[] value) =>
        FakeGateway.Answered(code) with { Result = new CommandResult(code, new Version(1, 0, 9, 0), value) };
}
