using System.IO.Compression;
using System.Text;
using Flotilla.Cli.Tests.Fakes;

namespace Flotilla.Cli.Tests.Load;

/// <summary>Files that spreadsheets, Windows programs and scripts save are read correctly, or refused.</summary>
public sealed class Reading
{
    private readonly string _dir = Terminal.TempDir();

    static Reading() => Encoding.RegisterProvider(CodePagesEncodingProvider.Instance);

    [Theory, Slow]
    [InlineData("utf-8", "UTF-8")]
    [InlineData("utf-16", "UTF-16")]
    [InlineData("utf-16BE", "UTF-16BE")]
    [InlineData("utf-32", "UTF-32")]
    [InlineData("utf-32BE", "UTF-32BE")]
    public async Task A_byte_order_mark_tells_the_encoding(string encoding, string said)
    {
        await using var server = await NodeProxy.StartAsync();
        var written = Encoding.GetEncoding(encoding);
        var file = Write("a.txt", [.. written.GetPreamble(), .. written.GetBytes("bash\tGNU shell\r\ncafé\tZürich 😀")]);
        var result = await LoadAsync(server, file);
        Assert.Equal(("GNU shell", "Zürich 😀", 2), (server.Get("bash"), server.Get("café"), server.Count));
        Assert.Contains($", read as {said}, tab-separated\n", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Utf16_without_a_mark_has_to_be_said_although_its_bytes_are_valid_utf8()
    {
        await using var server = await NodeProxy.StartAsync();
        var file = Write("a.tsv", Encoding.Unicode.GetBytes("bash\tshell"));
        var refused = await LoadAsync(server, file, "--skip-bad");
        Assert.Equal((1, 0), (refused.Exit, server.Count));
        Assert.Contains("use --encoding utf-16", refused.Err, StringComparison.Ordinal);
        Assert.Equal(0, (await LoadAsync(server, file, "--encoding", "utf-16")).Exit);
        Assert.Equal("shell", server.Get("bash"));
    }

    [Fact]
    public async Task A_code_page_has_to_be_said_and_nothing_is_stored_until_then()
    {
        await using var server = await NodeProxy.StartAsync();
        var file = Write("a.txt", Encoding.GetEncoding("windows-1252").GetBytes("plain\tx\ncafé\tZürich\n"));
        var refused = await LoadAsync(server, file);
        Assert.Equal((1, 0), (refused.Exit, server.Count));
        const string cause = "line 2: it is not UTF-8. If 'café\\tZürich' is correct, use --encoding windows-1252";
        Assert.Contains(cause, refused.Err, StringComparison.Ordinal);
        Assert.Contains("Nothing was stored.", refused.Err, StringComparison.Ordinal);
        Assert.Equal(0, (await LoadAsync(server, file, "--encoding", "windows-1252")).Exit);
        Assert.Equal("Zürich", server.Get("café"));
        Assert.Equal(2, (await LoadAsync(server, file, "--encoding", "windows-1")).Exit);
    }

    [Fact]
    public async Task Bytes_are_stored_as_they_stand_if_somebody_says_so()
    {
        await using var server = await NodeProxy.StartAsync();
        Assert.Equal(0, (await LoadAsync(server, Write("a.tsv", [.. "k\t"u8, 0xFF, 0, 0xFE]), "--encoding", "bytes")).Exit);
        var stored = await Terminal.RunAsync(["scan", "--output", "json"], server.Env);
        Assert.Contains("\"valueBase64\":\"/wD+\"", stored.Out, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Bytes_that_utf16_does_not_know_are_told_with_their_line()
    {
        await using var server = await NodeProxy.StartAsync();
        byte[] text = [.. Encoding.Unicode.GetBytes("\uFEFFa\t1\nb\t"), 0x3D, 0xD8, .. Encoding.Unicode.GetBytes("\n")];
        var result = await LoadAsync(server, Write("a.txt", text));
        Assert.Equal((1, 0), (result.Exit, server.Count));
        Assert.Contains("line 2: some of its bytes are not valid UTF-16", result.Err, StringComparison.Ordinal);
    }

    [Theory, Slow]
    [InlineData("a\t1\rb\t2\rc\t3\r", "a.txt")]
    [InlineData("a\t1\rb\t2\rc\t3", "a")]
    [InlineData("{\"key\":\"a\",\"value\":\"1\"}\r{\"key\":\"b\",\"value\":\"2\"}\r{\"key\":\"c\",\"value\":\"3\"}", "a")]
    [InlineData("key,value\ra,1\rb,2\rc,3\r", "a.csv")]
    public async Task Lines_may_end_as_on_old_Macs(string text, string name)
    {
        await using var server = await NodeProxy.StartAsync();
        Assert.Equal(0, (await LoadAsync(server, Write(name, text))).Exit);
        Assert.Equal(("1", "2", "3", 3), (server.Get("a"), server.Get("b"), server.Get("c"), server.Count));
    }

    [Theory]
    [InlineData("a\tb\rc\n", "b\rc")]
    [InlineData("a\tb\rc\td\ne\tf\n", "b\rc\td")]
    [InlineData("a\tb\rc", "b\rc")]
    public async Task A_carriage_return_in_a_value_stays_there(string text, string value)
    {
        await using var server = await NodeProxy.StartAsync();
        Assert.Equal(0, (await LoadAsync(server, Write("a.tsv", text))).Exit);
        Assert.Equal(value, server.Get("a"));
    }

    [Theory, Slow]
    [InlineData("key,value\r\nbash,GNU shell\r\nnote,\"says \"\"hello\"\", and more\"\r\nlong,\"two\r\nlines\"\r\n", "comma")]
    [InlineData("\uFEFFKey;Value\r\nbash;GNU shell\r\nnote;\"says \"\"hello\"\", and more\"\r\nlong;\"two\r\nlines\"", "semicolon")]
    [InlineData("sep=|\nvalue|no|key\nGNU shell||bash\n\"says \"\"hello\"\", and more\"|x|note\n\n||\n\"two\r\nlines\"||long\n", "bar")]
    [InlineData("key\t\"value\"\n\"bash\"\tGNU shell\n\"note\"\t\"says \"\"hello\"\", and more\"\n\"long\"\t\"two\r\nlines\"\n", "tab")]
    [InlineData("key, value\nbash, GNU shell\nnote, \"says \"\"hello\"\", and more\"\nlong, \"two\r\nlines\"\n", "comma")]
    public async Task A_table_names_its_columns_and_so_its_separator(string text, string separator)
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await LoadAsync(server, Write("a.csv", text));
        Assert.Equal(("GNU shell", "says \"hello\", and more"), (server.Get("bash"), server.Get("note")));
        Assert.Equal(("two\r\nlines", 3), (server.Get("long"), server.Count));
        Assert.Contains($", read as UTF-8, {separator}-separated\n", result.Err, StringComparison.Ordinal);
        var piped = await Terminal.RunAsync(["load", "-", "--format", "csv"], server.Env, text);
        Assert.Contains("loaded 3 records", piped.Err, StringComparison.Ordinal);
    }

    [Theory, Slow]
    [InlineData("bash,GNU shell\n", "the first row of a table must name its columns, key and value among them, and it is 'bash,GNU shell'")]
    [InlineData("key,value\na,1\nb,2, 3\n", "line 3: it has 3 cells for 2 columns: put a value with a comma in it in quotes")]
    [InlineData("key,value\na,1\nb\n", "line 3: there is no value")]
    [InlineData("key,value\na,1\n,2\n", "line 3: the key is empty")]
    [InlineData("key,value\na,1\nb,5\" pipe\nc,6\" pipe\n", "line 3: there is a quote in the middle of a cell")]
    [InlineData("key,value\na,1\nb,\"never closed\nc,3\n", "line 3: a quote opens a cell that runs on to the end of the input")]
    [InlineData("key,value\na,\"open\nb,2\nc,3\nd,\"4\"\n", "line 2: a quote opens a cell that runs on to line 5. Is its closing quote")]
    [InlineData("Title\r\nkey,value\r\n\"a,1\r\nb,2\"\r\n", "line 3: a quote opens a cell that runs on to line 4")]
    public async Task A_table_that_is_not_clear_is_refused_as_a_whole(string text, string said)
    {
        await using var server = await NodeProxy.StartAsync();
        var result = await LoadAsync(server, Write("a.csv", text));
        Assert.Equal((1, 0), (result.Exit, server.Count));
        Assert.Contains(said, result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Cells_that_a_spreadsheet_put_in_quotes_are_read_as_it_means_them()
    {
        await using var server = await NodeProxy.StartAsync();
        const string text = "plain\tx\r\nquote\t\"To be, or not to be\"\r\nnote\t\"says \"\"hello\"\" to all, and more\"\r\n";
        Assert.Equal(0, (await LoadAsync(server, Write("a.txt", text))).Exit);
        Assert.Equal(("x", "To be, or not to be"), (server.Get("plain"), server.Get("quote")));
        Assert.Equal("says \"hello\" to all, and more", server.Get("note"));
        Assert.Equal(0, (await LoadAsync(server, Write("b.txt", text), "--format", "tsv")).Exit);
        Assert.Equal("\"says \"\"hello\"\" to all, and more\"", server.Get("note"));
    }

    [Fact]
    public async Task What_may_be_intended_literally_is_stored_as_it_is_and_reported()
    {
        await using var server = await NodeProxy.StartAsync();
        var quotes = await LoadAsync(server, Write("a.txt", "a\t\"1\"\nb\t5\" pipe\nc\t\"open\n"));
        Assert.Equal(("\"1\"", "5\" pipe", "\"open"), (server.Get("a"), server.Get("b"), server.Get("c")));
        Assert.Contains("1 records are stored with the quotes around key or value (line 1)", quotes.Err, StringComparison.Ordinal);
        var names = await LoadAsync(server, Write("b.txt", "key\tvalue\nkey2\tvalue2\n"));
        Assert.Equal(("value", "value2"), (server.Get("key"), server.Get("key2")));
        Assert.Contains("--format csv reads it as a header row", names.Err, StringComparison.Ordinal);
        foreach (var text in new[] { "Report\t\nd\t4\n", "Report\t\n\t\nd\t\"says \"\"4\"\"\"\n" })
        {
            var title = await LoadAsync(server, Write("c.txt", text));
            Assert.Equal("", server.Get("Report"));
            Assert.Contains(
                "the first line is stored as a record, too, but is the only one without a value", title.Err, StringComparison.Ordinal);
        }
    }

    [Fact]
    public async Task A_packed_file_is_unpacked_and_a_damaged_one_refused()
    {
        await using var server = await NodeProxy.StartAsync();
        using var packed = new MemoryStream();
        await using (var zip = new GZipStream(packed, CompressionMode.Compress, leaveOpen: true))
        {
            var lines = Enumerable.Range(0, 5000).Select(static i => $"{{\"key\":\"k{i}\",\"value\":\"{i * 7919 % 5000}\"}}\n");
            await zip.WriteAsync(Encoding.UTF8.GetBytes(string.Concat(lines)), TestContext.Current.CancellationToken);
        }

        var damaged = await LoadAsync(server, Write("damaged.jsonl.gz", [.. packed.ToArray()[..5000], .. new byte[5000]]));
        Assert.Equal((1, 0), (damaged.Exit, server.Count));
        Assert.Contains("compressed with gzip, and is damaged or truncated", damaged.Err, StringComparison.Ordinal);
        var whole = await LoadAsync(server, Write("whole.jsonl.gz", packed.ToArray()));
        Assert.Equal((0, 5000), (whole.Exit, server.Count));
        Assert.Contains("read as gzip, UTF-8, JSON lines", whole.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task What_is_no_text_is_refused_also_where_bad_lines_may_be_skipped()
    {
        await using var server = await NodeProxy.StartAsync();
        var file = Write("a.xlsx", [.. "PK\u0003\u0004"u8, 20, 0, 8, 0, 0xE9, 9, 0x80, 10, .. "k\tv\n"u8]);
        var result = await LoadAsync(server, file, "--skip-bad");
        Assert.Equal((1, 0), (result.Exit, server.Count));
        Assert.Contains("not text", result.Err, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_text_truncated_inside_an_emoji_is_a_bad_line()
    {
        await using var server = await NodeProxy.StartAsync();
        const string cut = "{\"key\":\"t\",\"value\":\"so nice \\ud83d\"}";
        var file = Write("a.jsonl", $"{{\"key\":\"a\",\"value\":\"1\"}}\n{cut}\n{{\"key\":\"c\",\"value\":\"3\"}}\n");
        var refused = await LoadAsync(server, file);
        Assert.Equal((1, 0), (refused.Exit, server.Count));
        Assert.Contains("line 2: a string in it is truncated inside a character", refused.Err, StringComparison.Ordinal);
        Assert.Equal(0, (await LoadAsync(server, file, "--skip-bad")).Exit);
        Assert.Equal(("1", null, "3"), (server.Get("a"), server.Get("t"), server.Get("c")));
    }

    private static Task<CliResult> LoadAsync(NodeProxy server, string file, params string[] more) =>
        Terminal.RunAsync(["load", file, .. more], server.Env);

    private string Write(string name, string text) => Write(name, Encoding.UTF8.GetBytes(text));

    private string Write(string name, byte[] bytes)
    {
        var path = Path.Combine(_dir, name);
        File.WriteAllBytes(path, bytes);
        return path;
    }
}
