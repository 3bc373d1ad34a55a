using System.Text;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Load;

/// <summary>Exports of other stores and programs load as intended, or are refused with the reason.</summary>
public sealed class Exports
{
    private readonly string _dir = Terminal.TempDir();

    [Theory]
    [InlineData("[\n\t{\n\t\t\"key\": \"a/b\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"MQ==\"\n\t},\n\t"
        + "{\"key\":\"c\",\"flags\":42,\"value\":\"\"}\n]\n")]
    [InlineData("{\"key\":\"a/b\",\"flags\":0,\"value\":\"MQ==\"}\n{\"key\":\"c\",\"flags\":0,\"value\":null}\n")]
    [InlineData("[{\"LockIndex\":0,\"Key\":\"a/b\",\"Flags\":0,\"Value\":\"MQ==\",\"CreateIndex\":2,\"ModifyIndex\":2},"
        + "{\"LockIndex\":0,\"Key\":\"c\",\"Flags\":0,\"Value\":null,\"CreateIndex\":3,\"ModifyIndex\":3}]")]
    public async Task Consul_exports_values_as_base64(string text)
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await LoadAsync(server, "export.json", text);
        Assert.Equal(("1", "", 2), (server.Get("a/b"), server.Get("c"), server.Count));
        Assert.Contains("2 records: their values were read as base64, as Consul exports them", result.Err, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("{\"header\":{\"cluster_id\":1,\"revision\":9},\"kvs\":[KVS],\"count\":2}", ",")]
    [InlineData("{\n  \"header\": {\n    \"revision\": 9\n  },\n  \"kvs\": [\n KVS\n ],\n  \"count\": 2\n}\n", ",\n")]
    [InlineData("KVS", "\n")]
    public async Task Etcd_exports_keys_too_and_not_the_end_of_leases(string text, string between)
    {
        await using var server = await NodeProxy.StartAsync();
        const string first = "{\"key\":\"YS9i\",\"create_revision\":2,\"mod_revision\":5,\"version\":4,\"value\":\"MQ==\"}";
        const string second = "{\"key\":\"Yw==\",\"create_revision\":3,\"mod_revision\":3,\"version\":1,\"value\":\"Mg==\",\"lease\":7587}";
        var export = text.Replace("KVS", first + between + second, StringComparison.Ordinal);
        var refused = await LoadAsync(server, "export.json", export);
        Assert.Equal((1, 0), (refused.Exit, server.Count));
        Assert.Contains(" 2: the key 'c' has a lease in etcd", refused.Err, StringComparison.Ordinal);
        Assert.Equal(0, (await LoadAsync(server, "export.json", export, "--lease-ttl", "never")).Exit);
        Assert.Equal(("1", "2", 2), (server.Get("a/b"), server.Get("c"), server.Count));
    }

    [Fact]
    public async Task Redis_dump_exports_strings_as_they_are_with_their_lives()
    {
        await using var server = await NodeProxy.StartAsync();
        const string text = "{\"db\":0,\"key\":\"a\",\"ttl\":-1,\"type\":\"string\",\"value\":\"1\",\"size\":1}\n";
        Assert.Equal(0, (await LoadAsync(server, "a.json", text)).Exit);
        Assert.Equal("1", server.Get("a"));

        var hash = text.Replace("\"string\",\"value\":\"1\"", "\"hash\",\"value\":{\"b\":\"1\"}", StringComparison.Ordinal);
        var refused = await LoadAsync(server, "b.json", hash);
        Assert.Equal(1, refused.Exit);
        Assert.Contains("\"value\" must be text or a number", refused.Err, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("[{\"key\":\"a\",\"value\":\"1\"},{\"key\":\"b\",\"value\":2,\"more\":[1,{}]}]")]
    [InlineData("  [\r\n  { \"value\": \"1\", \"key\": \"a\" },\r\n  { \"key\": \"b\", \"value\": \"2\" },\r\n]")]
    [InlineData("{\n  \"key\": \"a\",\n  \"value\": \"1\"\n}\n{\n  \"key\": \"b\",\n  \"value\": \"2\"\n}\n")]
    public async Task A_JSON_document_loads_like_lines(string text)
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await LoadAsync(server, "a", text);
        Assert.Equal(("1", "2", 2), (server.Get("a"), server.Get("b"), server.Count));
        Assert.Contains("read as UTF-8, JSON\n", result.Err, StringComparison.Ordinal);
    }

    [Fact, Slow]
    public async Task A_long_document_is_read_in_chunks()
    {
        await using var server = await NodeProxy.StartAsync();
        var records = Enumerable.Range(0, 3000).Select(static i => $"{{\"key\":\"k{i}\",\"value\":\"{new string('x', i)}\"}}");
        var result = await LoadAsync(server, "a.json", $"[{string.Join(',', records)}]");
        Assert.Equal((0, 3000, 2999), (result.Exit, server.Count, server.Get("k2999")!.Length));
    }

    [Theory]
    [InlineData("{\"kvs\":[{\"key\":\"YQ==\",\"create_revision\":1,\"mod_revision\":1,\"value\":\"MQ==\"}],\"more\":true}",
        "etcd had more records than the file has")]
    [InlineData("""{"key":"a","flags":42,"value":"MQ==","namespace":"team"}""", "these members are not stored: flags, namespace\n")]
    [InlineData("""[{"contentType":"text/plain","key":"a","label":"prod","locked":false,"tags":{},"value":"1"}]""",
        "these members are not stored: contentType, label\n")]
    [InlineData("""{"db":3,"key":"a","value":"1","version":"1.0.4.0"}""", "these members are not stored: db\n")]
    [InlineData("""{"key":"a","value":"1","type":"list","encoding":"hex"}""", "these members are not stored: encoding, type\n")]
    public async Task What_an_export_lacks_or_loses_is_told(string text, string reported)
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await LoadAsync(server, "a.json", text);
        Assert.Equal(("1", 0), (server.Get("a"), result.Exit));
        Assert.Contains(reported, result.Err, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("[{\"key\":\"a\",\"value\":\"1\"},{\"value\":\"2\"}]",
        "record 2: expected {\"key\":…,\"value\":…}, but there is no \"key\"")]
    [InlineData("[{\"key\":\"a\",\"value\":\"1\"},3]", "record 2: expected {\"key\":…,\"value\":…}, and it is a number")]
    [InlineData("[{\"key\":\"a\",\"value\":\"1\"},\n{\"key\":\"b\"", "line 2: expected JSON")]
    [InlineData("{\"host\":\"a.example\",\"port\":\"80\"}", "`jq -c 'to_entries[]'` converts an object")]
    [InlineData("{\"key\":\"a\",\"flags\":0,\"value\":\"not base64\"}",
        "line 1: it looks like an export of Consul or etcd, but its value is not base64")]
    [InlineData("{\"key\":\"a\",\"value\":\"1\",\"expires\":\"tomorrow\"}",
        "line 1: \"expires\" is ambiguous: name it \"ttlSeconds\"")]
    [InlineData("""{"key":"a","value":"1","ttl":-1,"expires":"tomorrow"}""", "line 1: \"expires\" is ambiguous")]
    [InlineData("""{"key":"a","value":"1","key":"b","value":"2"}""", "line 1: it has the member \"key\" twice")]
    [InlineData("""[{"key":"a","flags":0}]""", "record 1: it looks like an export of Consul, but there is no \"value\"")]
    [InlineData("""{"key":"YQ==","create_revision":"1","mod_revision":"1","value":"MQ==","lease":"7587"}""", "has a lease in etcd")]
    [InlineData("""{"db":16,"key":"a","ttl":-1,"type":"string","value":"1"}""", "from 0 to 15, not '16'")]
    [InlineData("""{"db":0,"key":"{redis:1}a","ttl":-1,"type":"string","value":"1"}""", "in database 0, but begins with {redis:1}")]
    [InlineData("""{"db":1,"key":"","ttl":-1,"type":"string","value":"1"}""", "the key is empty")]
    public async Task What_is_not_clear_is_refused_with_the_cause(string text, string said)
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await LoadAsync(server, "a.json", text);
        Assert.Equal((1, 0), (result.Exit, server.Count));
        Assert.Contains(said, result.Err, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("{ann}name\tAnn\n{ann}town\tBonn\n", "{ann}name", "Ann")]
    [InlineData("[1]\tone\n", "[1]", "one")]
    [InlineData("{\"a\"}\tone\n", "{\"a\"}", "one")]
    public async Task A_key_may_begin_like_JSON(string text, string key, string value)
    {
        await using var server = await NodeProxy.StartAsync();
        Assert.Equal(0, (await LoadAsync(server, "a", text)).Exit);
        Assert.Equal(value, server.Get(key));
    }

    [Theory]
    [InlineData("Stock of 2026\nkey;value\na;1\nb;2\n", "line 1: 'Stock of 2026'")]
    [InlineData("# made by export.py, \"v2\n#\nkey,value\na,1\nb,2\n", "line 2: '#'")]
    [InlineData("Item,,Price,\nkey,name,value,unit\na,x,1,EUR\nb,y,2,EUR\n", "line 1: 'Item,,Price,'")]
    [InlineData("Stock\r\n\r\n,,\r\nkey\tvalue\r\na\t1\r\nb\t2\r\n", "'Stock'")]
    public async Task What_stands_above_the_names_of_columns_is_passed_over_and_told(string text, string reported)
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await LoadAsync(server, "a.csv", text);
        Assert.Equal(("1", "2", 2), (server.Get("a"), server.Get("b"), server.Count));
        Assert.Contains("the text above the header row was skipped (", result.Err, StringComparison.Ordinal);
        Assert.Contains(reported, result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Bad_rows_below_a_title_have_the_number_of_their_line()
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await LoadAsync(server, "a.csv", "Stock\nkey,value\na,1\n,2\n");
        Assert.Contains("line 4: the key is empty", result.Err, StringComparison.Ordinal);
    }

    [Theory, Slow]
    [InlineData("key,value,ttlSeconds\na,1,600\nb,2,\nc,3,-1\n")]
    [InlineData("TTL (s);key;value\n600;a;1\n;b;2\n-1;c;3\n", "\"TTL (s)\" is ambiguous")]
    [InlineData("TTL;key;value\n600;a;1\n;b;2\n-1;c;3\n")]
    [InlineData("key\tvalue\tpttl\na\t1\t600000\nb\t2\t\nc\t3\t-1\n")]
    [InlineData("{\"key\":\"a\",\"value\":\"1\",\"ttl\":600}\n"
        + "{\"key\":\"b\",\"value\":\"2\",\"ttl\":null}\n{\"key\":\"c\",\"value\":\"3\",\"ttl\":-1}\n")]
    public async Task A_column_may_say_how_long_records_live(string text, string? refused = null)
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await LoadAsync(server, text[0] == '{' ? "a.jsonl" : "a.csv", text);
        if (refused is not null)
        {
            Assert.Contains(refused, result.Err, StringComparison.Ordinal);
            Assert.Equal(0, server.Count);
            return;
        }

        Assert.Equal(("1", "2", "3"), (server.Get("a"), server.Get("b"), server.Get("c")));
        var sent = string.Concat(server.Requests.Select(static seen => Encoding.UTF8.GetString(seen.Body)));
        Assert.Matches("\"value\":\"1\",\"ttlSeconds\":(600|59[0-9]\\.)", sent);
        Assert.Equal(2, sent.Split("ttlSeconds").Length);
    }

    [Theory, Slow]
    [InlineData("key, value\na,  one \nb, two\n", " one ", "two")]
    [InlineData("key, value\na,one \nb, two\n", "one ", " two")]
    [InlineData("key,value\na, one\nb,two \n", " one", "two ")]
    [InlineData("key  ,  value\na    ,  one\nb    ,  two\n", "one", "two")]
    [InlineData("key | value\na | one\nb | two\n", "one", "two")]
    public async Task Spaces_that_belong_to_a_value_stay(string text, string a, string b)
    {
        await using var server = await NodeProxy.StartAsync();
        Assert.Equal(0, (await LoadAsync(server, "a.csv", text)).Exit);
        Assert.Equal((a, b), (server.Get("a"), server.Get("b")));
    }

    private Task<CliResult> LoadAsync(NodeProxy server, string name, string text, params string[] flags)
    {
        var path = Path.Combine(_dir, name);
        File.WriteAllText(path, text, new UTF8Encoding(encoderShouldEmitUTF8Identifier: false));
        return Terminal.RunAsync(["load", path, .. flags], server.Env);
    }
}
