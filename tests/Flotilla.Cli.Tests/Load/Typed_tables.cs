using System.Text;
using Flotilla.Cli.Load;

namespace Flotilla.Cli.Tests.Load;

/// <summary>Tables as people type them, and as reports end.</summary>
public sealed class Typed_tables
{
    [Theory]
    [InlineData("key,value\na, \"b, c\"\n", "a=b, c")]
    [InlineData("key;value\r\n  \"a\" ;\t\"b; c\"  \r\nd; \" e \" ", "a=b; c|d= e ")]
    [InlineData("key\tvalue\na\t \"b\tc\"\n", "a=b\tc")]
    [InlineData("key,value\na, \"b\n\n \"\" c, \"\" \"\nd, \"\"\n", "a=b\n\n \" c, \" |d=")]
    [InlineData("key, value\na, \"b,c\"\nd, e\n", "a=b,c|d=e")]
    [InlineData("key, value\n\t\nz, 1\na, 1,5\nb,\"c, d\"\ne,   \"f\"\ng,h\n", "z=1|a=1,5|b=c, d|e=f|g=h")]
    [InlineData("key, value\na,\"b, c\"\nd, e\n\"f\",g\nh,\" i\"\n", "a=b, c|d=e|f=g|h= i")]
    [InlineData("key  , value\na    , \"b, c\"\n", "a=b, c")]
    public async Task Spaces_around_a_quoted_cell_do_not_count(string text, string records) =>
        Assert.Equal((records, ""), await ReadAsync("a.csv", text));

    [Fact]
    public async Task Spaces_of_other_cells_are_stored_with_a_warning()
    {
        var (records, remarks) = await ReadAsync("a.csv", "key,value\na, b \nc,\" d\"\n e,  ");
        Assert.Equal("a= b |c= d| e=  ", records);
        Assert.StartsWith("2 records: the space after the separator is stored", remarks, StringComparison.Ordinal);
    }

    [Theory, InlineData("a, \"b\" c"), InlineData("a, \"b\" \"c\""), InlineData("a, b \"c\""), InlineData("a, \"b")]
    [InlineData("\"\"\"")]
    public async Task A_stray_quote_is_still_an_error(string row) =>
        Assert.StartsWith("line 2: there is a quote", (await ReadAsync("a.csv", $"key,value\n{row}")).Records, StringComparison.Ordinal);

    [Theory, Slow, InlineData("key,value\n"), InlineData("key, value\n")]
    public async Task Cells_may_span_buffers(string names)
    {
        var numbers = Enumerable.Range(1, 40_000).ToList();
        var rows = numbers.Select(static number => $"{number},{new string(' ', number % 23)}\"b, \"\"{number}\"  \r\n");
        var (records, _) = await ReadAsync("a.csv", names + string.Concat(rows));
        Assert.Equal(string.Join('|', numbers.Select(static number => $"{number}=b, \"{number}")), records);
    }

    [Theory]
    [InlineData("a.tsv", "\t\na\t1\n\t\t\t\r\n \t \nb\t2\n\t")]
    [InlineData("a.csv", "\t\nkey\tvalue\n\t\t\na\t1\nb\t2\n")]
    [InlineData("-", "\t\t\nkey,value\na,1\n\t\nb,2\n")]
    [InlineData("a.jsonl", "\t\n{\"key\":\"a\",\"value\":\"1\"}\n \t\n{\"key\":\"b\",\"value\":\"2\"}\n")]
    public async Task A_row_of_only_tabs_is_skipped(string name, string text) => Assert.Equal(("a=1|b=2", ""), await ReadAsync(name, text));

    [Fact]
    public async Task Quotes_that_are_dropped_because_of_an_empty_row_give_a_warning()
    {
        const string text = "a\t\"1\"\n\t\nb\t2\n";
        var (records, remarks) = await ReadAsync("a.txt", text);
        Assert.Equal("a=1|b=2", records);
        Assert.EndsWith("--format tsv keeps them", remarks, StringComparison.Ordinal);
        Assert.Equal(("a=\"1\"|b=2", ""), await ReadAsync("a.txt", text, RecordFormat.Tsv));
    }

    [Fact]
    public async Task A_missing_space_does_not_silently_lengthen_a_key()
    {
        Assert.Equal("a=x|b=y", (await ReadAsync("a.csv", "key, value, note\na, x, n\nb,y, n\n")).Records);
        var (records, remarks) = await ReadAsync("a.csv", "key, value\na, x\n1,5, y\n");
        Assert.Equal("a=x|1,5=y", records);
        Assert.Contains("a comma without a space after it is stored as part of the key", remarks, StringComparison.Ordinal);
    }

    [Theory, InlineData("ab,", "ab="), InlineData("\"a\",b", "a=b")]
    public async Task A_last_row_without_the_space_after_its_separator_keeps_its_key(string row, string record) =>
        Assert.Equal($"k=v|{record}", (await ReadAsync("a.csv", $"key, value\nk, v\n{row}")).Records);

    [Theory, Slow, InlineData(","), InlineData("some text,")]
    public async Task A_cell_with_bare_commas_is_refused_if_it_is_too_long(string part)
    {
        var value = string.Concat(Enumerable.Repeat(part, (5 << 20) / part.Length));
        var refusal = await Assert.ThrowsAsync<IOException>(() => ReadAsync("a.csv", $"key, value\na, 1\nb, {value}\n"));
        Assert.StartsWith("line 3: a cell is longer", refusal.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task The_first_key_of_a_spreadsheet_may_span_lines() =>
        Assert.Equal(("a\nb=1|c=2", ""), await ReadAsync("a.tsv", "\"a\nb\"\t1\nc\t2\n"));

    [Fact]
    public async Task A_wrong_lifetime_is_shown_as_it_was_typed() =>
        Assert.EndsWith("not 'fünf'", (await ReadAsync("a.csv", "key,value,ttlSeconds\na,1,fünf")).Records, StringComparison.Ordinal);

    [Fact]
    public async Task A_space_is_a_key_if_the_format_is_given() =>
        Assert.Equal((" =|a=1", ""), await ReadAsync("a", " \t\n\t\na\t1\n", RecordFormat.Tsv));

    [Theory]
    [InlineData("a.csv", "key,value\na,1\nTotal,1\n,\n", "Total")]
    [InlineData("a.csv", "key;value\na;1\nSumme:;1,00 EUR", "Summe:")]
    [InlineData("a.tsv", "a\t1\nb\t2\nGRAND TOTAL\t\n\t\n", "GRAND TOTAL")]
    public async Task A_last_row_that_looks_like_a_total_is_stored_with_a_warning(string name, string text, string key)
    {
        var (records, remarks) = await ReadAsync(name, text);
        Assert.Contains($"|{key}=", records, StringComparison.Ordinal);
        Assert.StartsWith($"the last row looks like a total (line 3: '{key}')", remarks, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("total\t1\n"), InlineData("total\t1\na\t1\n"), InlineData("a\t1\norders/total\t1\n"), InlineData("a\t1\nsum\tto add\n")]
    [InlineData("{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"total\",\"value\":\"1\"}\n")]
    public async Task Other_rows_get_no_warning(string text) => Assert.Empty((await ReadAsync("a", text)).Remarks);

    private static async Task<(string Records, string Remarks)> ReadAsync(string name, string text, RecordFormat? format = null)
    {
        var cancel = TestContext.Current.CancellationToken;
        using var file = new MemoryStream(Encoding.UTF8.GetBytes(text));
        var check = new FileCheck(file, name, encoding: null, done: 0, new LoadChoices(LastWins: false, LeaseExpiry: null));
        format = await check.RunAsync(format, cancel);
        using var reader = await RecordReader.OpenAsync(file, name, format, encoding: null, cancel);
        var records = new List<string>();
        while (await reader.ReadAsync(cancel) is { } record)
        {
            records.Add(record.Problem is null
                ? $"{Encoding.UTF8.GetString(record.Key)}={Encoding.UTF8.GetString(record.Value)}"
                : $"line {record.Line}: {record.Problem}");
        }

        return (string.Join('|', records), check.Remark + string.Join('\n', reader.Remarks));
    }
}
