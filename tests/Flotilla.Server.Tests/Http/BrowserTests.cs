using Flotilla.Contracts;

namespace Flotilla.Server.Tests.Http;

/// <summary>Requests as browsers send them to a node on 127.0.0.1, in a cluster of n1 to n3 on 127.0.0.1:8001 to 8003.</summary>
public sealed class BrowserTests
{
    [Theory]
    [InlineData("GET", "/put?key=a&val=b")]
    [InlineData("GET", "/removeshard?shardID=1")]
    [InlineData("GET", "/raft/leave?nodeid=n2")]
    [InlineData("GET", "/status")]
    [InlineData("GET", "/livez")]
    [InlineData("POST", "/kv/a")]
    [InlineData("GET", "/nope")]
    public async Task A_page_elsewhere_reads_and_writes_nothing(string method, string target)
    {
        await using var door = await HttpFixture.StartAsync();
        var body = method == "POST" ? """{"increment":1}""" : null;
        var reply = await door.SendAsync(method, target, body, headers: [("Sec-Fetch-Site", "cross-site"), ("Sec-Fetch-Mode", "no-cors")]);
        Assert.Contains("Sec-Fetch-Site: cross-site", reply.IsProblem(403, "cross_site"), StringComparison.Ordinal);
        (await door.SendAsync("GET", target, headers: [("Origin", "http://evil.example")])).IsProblem(403, "cross_site");
        (await door.SendAsync("GET", target, headers: [("Host", "evil.example")])).IsProblem(403, "cross_site");
        Assert.Empty(door.Gateway.Writes);
        Assert.Empty(door.Changes.Requested);
    }

    [Fact]
    public async Task A_page_of_another_node_reads_the_answer_also_when_it_is_an_error()
    {
        await using var door = await HttpFixture.StartAsync();
        await door.PutAsync("/kv/a", "v");
        foreach (var (key, status, vary) in new[] { ("a", 200, "Origin, Accept"), ("missing", 404, "Origin") })
        {
            var reply = await door.GetAsync($"/kv/{key}", ("Sec-Fetch-Site", "same-site"), ("Origin", "http://localhost:8002"));
            Assert.Equal(status, reply.Status);
            Assert.Equal(("http://localhost:8002", vary), (Of(reply, "Access-Control-Allow-Origin"), Of(reply, "Vary")));
            Assert.Equal("*", Of(reply, "Access-Control-Expose-Headers"));
        }

        var own = await door.GetAsync("/kv/a", ("Sec-Fetch-Site", "same-origin"));
        Assert.Equal((200, null, "Origin, Accept"), (own.Status, Of(own, "Access-Control-Allow-Origin"), Of(own, "Vary")));
        var program = await door.GetAsync("/kv/a");
        Assert.Equal((200, null, "Accept"), (program.Status, Of(program, "Access-Control-Allow-Origin"), Of(program, "Vary")));
    }

    [Fact]
    public async Task A_preflight_is_answered_to_pages_of_the_cluster()
    {
        await using var door = await HttpFixture.StartAsync();
        var asksFor = ("Access-Control-Request-Method", "PUT");
        var yes = await door.SendAsync(
            "OPTIONS",
            "/kv/a",
            headers: [("Origin", "http://127.0.0.1:8003"), asksFor, ("Access-Control-Request-Private-Network", "true")]);
        Assert.Equal((204, "http://127.0.0.1:8003"), (yes.Status, Of(yes, "Access-Control-Allow-Origin")));
        Assert.Equal("true", Of(yes, "Access-Control-Allow-Private-Network"));
        Assert.Contains("PUT", Of(yes, "Access-Control-Allow-Methods"), StringComparison.Ordinal);
        var no = await door.SendAsync("OPTIONS", "/kv/a", headers: [("Origin", "http://evil.example"), asksFor]);
        no.IsProblem(403, "cross_site");
        Assert.Null(Of(no, "Access-Control-Allow-Origin"));
    }

    [Fact]
    public async Task A_name_behind_a_proxy_is_let_in_once_it_is_given()
    {
        await using var door = await HttpFixture.StartAsync(o => o with { AllowedHosts = [new HostPort("kv.example.com", 0)] });
        Assert.Equal(200, (await door.GetAsync("/status", ("Host", "kv.example.com"), ("Origin", "https://kv.example.com"))).Status);
        var detail = (await door.GetAsync("/status", ("Host", "www.example.com"))).IsProblem(403, "cross_site");
        Assert.Contains("--allowed-hosts www.example.com", detail, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_browser_that_hides_the_page_behind_a_request_reads_and_does_not_write()
    {
        await using var door = await HttpFixture.StartAsync();
        const string browser = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36";
        foreach (var target in new[] { "/put?key=a&val=1", "/delete?key=a", "/Put/a/1", "/removeshard?shardID=1", "/raft/leave?nodeid=2" })
        {
            _ = (await door.GetAsync(target, ("User-Agent", browser))).IsProblem(403, "cross_site");
        }

        Assert.Empty(door.Gateway.Writes);
        Assert.Equal(200, (await door.GetAsync("/status", ("User-Agent", browser))).Status);
        Assert.Equal(200, (await door.GetAsync("/put?key=a&val=1", ("User-Agent", browser), ("Sec-Fetch-Site", "none"))).Status);
        Assert.Equal(200, (await door.GetAsync("/put?key=a&val=1", ("User-Agent", "curl/8.5.0"))).Status);
    }

    [Fact]
    public async Task Programs_need_no_name_and_links_lead_to_the_page()
    {
        await using var door = await HttpFixture.StartAsync();
        Assert.StartsWith("HTTP/1.1 200", await door.RawAsync("GET /livez HTTP/1.0\r\n\r\n"), StringComparison.Ordinal);
        var nameless = await door.RawAsync("GET /livez HTTP/1.1\r\nHost:\r\nConnection: close\r\n\r\n");
        Assert.StartsWith("HTTP/1.1 200", nameless, StringComparison.Ordinal);
        Assert.Equal(200, (await door.GetAsync("/", ("Sec-Fetch-Site", "cross-site"), ("Sec-Fetch-Mode", "navigate"))).Status);
    }

    private static string? Of(Reply reply, string header) =>
        reply.Message.Headers.TryGetValues(header, out var values) ? string.Join(", ", values) : null;
}
