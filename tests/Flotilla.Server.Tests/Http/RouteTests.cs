using System.Text;
using System.Text.Json;
using Flotilla.Server.Http;
using Flotilla.Server.Requests;

namespace Flotilla.Server.Tests.Http;

public sealed class RouteTests
{
    [Theory]
    [InlineData("/nope")]
    [InlineData("/kvs/a")]
    [InlineData("/KV/a")]
    [InlineData("/status/")]
    [InlineData("/..%2fkv/a")]
    public async Task An_unknown_route_is_named_and_points_to_the_document(string path)
    {
        await using var door = await HttpFixture.StartAsync();
        var detail = (await door.GetAsync(path)).IsProblem(404, "unknown_route");
        Assert.Contains(path, detail, StringComparison.Ordinal);
        Assert.Contains("/openapi/v1.json", detail, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("TRACE", "/kv/a", "GET, HEAD, PUT, POST, DELETE, PATCH")]
    [InlineData("OPTIONS", "/kv/a", "GET, HEAD, PUT, POST, DELETE, PATCH")]
    [InlineData("POST", "/status", "GET, HEAD")]
    [InlineData("DELETE", "/get?key=a", "GET, HEAD")]
    [InlineData("PUT", "/delete?key=a", "GET, DELETE")]
    [InlineData("HEAD", "/put?key=a&val=b", "GET, PUT, POST")]
    [InlineData("GET", "/config/mode", "PUT")]
    [InlineData("GET", "/config/ring", "PUT")]
    public async Task A_wrong_method_is_told_the_right_ones(string method, string target, string allow)
    {
        await using var door = await HttpFixture.StartAsync();
        var reply = await door.SendAsync(method, target);
        Assert.Equal((405, allow), (reply.Status, string.Join(", ", reply.Message.Content.Headers.Allow)));
        if (method != "HEAD")
        {
            reply.IsProblem(405, "method_not_allowed");
        }

        Assert.Empty(door.Gateway.Writes);
    }

    [Theory]
    [InlineData("//", "/")]
    [InlineData("//console/console.js?a", "/console/console.js")]
    [InlineData("/kv//a", "/kv//a")]
    [InlineData("//kv//a", "/kv//a")]
    public void One_slash_too_many_at_the_beginning_does_not_count(string target, string path) =>
        Assert.Equal(path, RequestTarget.Parse(target).Path);

    [Fact]
    public async Task The_absolute_form_of_a_target_is_understood()
    {
        await using var door = await HttpFixture.StartAsync();
        await door.PutAsync("/kv/a/../b", "v");
        var answer = await door.RawAsync(
            "GET http://localhost/kv/a/../b?consistency=stale HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        Assert.Contains("{\"key\":\"a/../b\",\"value\":\"v\"", answer, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("/kv", "/kv")]
    [InlineData("/kv/", "/kv/{key}")]
    [InlineData("/kv/users/a/token", "/kv/{key}")]
    [InlineData("/users/token", "/users/{name}")]
    [InlineData("/users/token/token", "/users/{name}/token")]
    [InlineData("/console/report", "/console/report")]
    [InlineData("/console/reports", "/console/{part}")]
    [InlineData("/Put/a", "/Put/{key}/{value}")]
    [InlineData("unknown", "unknown")]
    public void The_most_specific_row_matches_a_path(string path, string template) => Assert.Equal(template, Routes.Of(path).Template);

    [Fact]
    public void The_document_and_the_routes_agree()
    {
        var answered = Routes.All.Skip(1).SelectMany(route => route.Allow.Split(", ").Select(method => (route.Template, method)));
        Assert.Equal(answered.Order(), OpenApi.Operations.Select(static o => (o.Path, o.Method)).Order());
    }

    [Fact]
    public async Task The_document_tells_which_routes_need_a_user()
    {
        await using var door = await HttpFixture.StartAsync();
        var document = (await door.GetAsync("/openapi/v1.json")).Json;
        var schemes = document.GetProperty("components").GetProperty("securitySchemes").EnumerateObject();
        Assert.Equal("token certificate", string.Join(' ', schemes.Select(static scheme => scheme.Name)));
        foreach (var route in Routes.All.Skip(1))
        {
            var operations = document.GetProperty("paths").GetProperty(route.Template).EnumerateObject();
            var isOpen = route.Permission == RoutePermission.Open;
            Assert.All(operations, one => Assert.Equal(isOpen, one.Value.TryGetProperty("security", out _)));
        }
    }

    [Fact]
    public async Task Every_error_code_stands_in_the_document_and_on_the_page()
    {
        await using var door = await HttpFixture.StartAsync();
        var document = (await door.GetAsync("/openapi/v1.json")).Json;
        var documented = document
            .GetProperty("components").GetProperty("schemas").GetProperty("Problem")
            .GetProperty("properties").GetProperty("code").GetProperty("enum")
            .EnumerateArray().Select(static code => code.GetString()!);
        var codes = typeof(Problems)
            .GetProperties()
            .Select(static p => p.GetValue(null))
            .OfType<ProblemKind>()
            .Select(static kind => kind.Code)
            .Distinct(StringComparer.Ordinal)
            .Order(StringComparer.Ordinal)
            .ToArray();
        Assert.Equal(string.Join(' ', codes), string.Join(' ', documented.Order(StringComparer.Ordinal)));
        var page = await File.ReadAllTextAsync(
            Path.Combine(Path.GetDirectoryName(Here())!, "..", "..", "..", "docs/reference/errors.md"),
            TestContext.Current.CancellationToken);
        Assert.All(codes, code => Assert.Contains($"`{code}`", page, StringComparison.Ordinal));
    }

    private static string Here([System.Runtime.CompilerServices.CallerFilePath] string here = "") => here;

    [Fact]
    public async Task Every_reference_in_the_document_leads_somewhere()
    {
        await using var door = await HttpFixture.StartAsync();
        var document = (await door.GetAsync("/openapi/v1.json")).Json;
        var ids = new List<string>();
        Walk(document);
        Assert.Equal(ids.Count, ids.Distinct(StringComparer.Ordinal).Count());

        void Walk(JsonElement element)
        {
            if (element.ValueKind == JsonValueKind.Array)
            {
                foreach (var item in element.EnumerateArray())
                {
                    Walk(item);
                }
            }
            else if (element.ValueKind == JsonValueKind.Object)
            {
                foreach (var property in element.EnumerateObject())
                {
                    if (property.Name == "operationId")
                    {
                        ids.Add(property.Value.GetString()!);
                    }

                    if (property.Name == "$ref")
                    {
                        var at = document;
                        foreach (var step in property.Value.GetString()!.Split('/')[1..])
                        {
                            Assert.True(at.TryGetProperty(step, out at), $"{property.Value} leads nowhere");
                        }
                    }

                    Walk(property.Value);
                }
            }
        }
    }
}
